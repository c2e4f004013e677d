package raftstore

import (
	"bytes"
	"testing"
)

func TestSnapshotCompletesCheckpointRequests(t *testing.T) {
	w := newCluster(t, 3, 1, func(*Config) {})
	w.must(0, "a=old")
	w.converge(1)
	follower := w.leader(0).id%3 + 1
	w.setCut(follower, true)
	index := w.must(0, "a=new").Index

	store := w.nodes[follower].store.Load()
	sh := store.shard(0)
	pending := func() int {
		count, _ := callOnShard(t.Context(), sh, func(answer func(int, error)) { answer(len(sh.demands), nil) })
		return count
	}
	done := make(chan error, 1)
	go func() { done <- store.CheckpointAt(t.Context(), 0, index) }()
	eventually(t, "the request waits", func() bool { return pending() == 1 })

	var snapshot bytes.Buffer
	var leader *testNode
	eventually(t, "the leader writes a snapshot", func() bool {
		snapshot.Reset()
		leader = w.leader(0)
		return leader.store.Load().Backup(t.Context(), 0, &snapshot) == nil
	})
	if err := store.Receive(leader.id, &snapshot); err != nil {
		t.Fatal(err)
	}
	if pending() != 0 {
		t.Fatal("the request still waits after a snapshot that satisfies it")
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}
