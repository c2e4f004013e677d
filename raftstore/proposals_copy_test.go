package raftstore

import (
	"testing"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// TestRaftCopiesProposals checks that raft copies proposed entries. proposalQueue.pack reuses its
// buffer and depends on that copy, which a future raft version may remove.
func TestRaftCopiesProposals(t *testing.T) {
	storage := raft.NewMemoryStorage()
	err := storage.ApplySnapshot(&pb.Snapshot{Metadata: &pb.SnapshotMetadata{Index: new(uint64(1)), Term: new(uint64(1)), ConfState: &pb.ConfState{Voters: []uint64{1}}}})
	if err != nil {
		t.Fatal(err)
	}
	rn, err := raft.NewRawNode(&raft.Config{ID: 1, ElectionTick: 10, HeartbeatTick: 1, Storage: storage, MaxSizePerMsg: 1 << 20, MaxInflightMsgs: 1,
		Applied: 1, AsyncStorageWrites: false})
	if err != nil {
		t.Fatal(err)
	}
	if err := rn.Campaign(); err != nil {
		t.Fatal(err)
	}
	for rn.HasReady() {
		rd := rn.Ready()
		if err := storage.Append(rd.Entries); err != nil {
			t.Fatal(err)
		}
		rn.Advance(rd)
	}
	b := []byte("proposed")
	if err := rn.Propose(b); err != nil {
		t.Fatal(err)
	}
	copy(b, "written over")
	if entries := rn.Ready().Entries; len(entries) != 1 || string(entries[0].Data) != "proposed" {
		t.Errorf("raft retains proposed data, so proposalQueue.pack must allocate a buffer per entry: %v", entries)
	}
}
