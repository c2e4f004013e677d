package raftstore

import (
	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// maxProbeBytes limits the entry data in an append to a follower whose log position is unknown.
const maxProbeBytes = 4 << 10

// shrinkProbe removes large entries from an append that probes a follower's log. Raft repeats a probe after every
// heartbeat response, so on a slow link it would send them many times. An empty probe finds the position too, and
// raft then sends the entries once.
func (r *Replica) shrinkProbe(m *pb.Message) {
	size := 0
	for _, e := range m.GetEntries() {
		size += len(e.GetData())
	}
	if size <= maxProbeBytes {
		return
	}
	r.rn.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		if id == m.GetTo() && pr.State == tracker.StateProbe {
			m.Entries = nil
		}
	})
}
