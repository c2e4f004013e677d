package raftstore

import (
	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// This file exports the status and message validation needed to drive a Replica without a Store.

// Standing is a replica's state as of its last Process call.
type Standing struct {
	Term, Leader    uint64 // Leader is 0 if unknown
	Role            Role
	Ready           bool // leads and has applied an entry of its own term
	Commit, Applied uint64
	AppliedTerm     uint64        // term of the entry at Applied
	Conf            *pb.ConfState // as of Applied; must not be modified
}

// Standing returns the replica's current state.
func (r *Replica) Standing() Standing {
	return Standing{
		Term: r.term, Leader: r.lead, Role: roleOf(r.role), Ready: r.ledTerm == r.term && r.role == raft.StateLeader,
		Commit: r.commit, Applied: r.applied, AppliedTerm: r.appliedTerm, Conf: r.confState,
	}
}

// DecodeMessage decodes and validates a peer's message as Store.Step does. Its entries alias b.
func DecodeMessage(self, from uint64, b []byte) (*pb.Message, error) {
	return decodeMessage(self, from, b)
}
