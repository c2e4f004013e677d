package raftstore

import "testing"

// The callback runs on the shard's goroutine, so it sees the earliest status that the proposer could see.
func TestStatusIncludesAcknowledgedEntry(t *testing.T) {
	w := newCluster(t, 1, 1, nil)
	w.must(0, "first=1")
	store := w.leader(0).store.Load()
	var status ShardStatus
	done := make(chan Result, 1)
	store.Propose(0, []Proposal{{Command: []byte("second=2"), Done: func(r Result) {
		status, _ = store.ShardStatus(0)
		done <- r
	}}})
	r := <-done
	if r.Err != nil {
		t.Fatal(r.Err)
	}
	if status.Commit != r.Index || status.Applied != r.Index {
		t.Errorf("the status has commit index %d and applied index %d, want %d for both", status.Commit, status.Applied, r.Index)
	}
}
