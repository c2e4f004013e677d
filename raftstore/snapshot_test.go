package raftstore

import (
	"bytes"
	"context"
	"testing"
)

// pausedCheckpoints is a machine whose checkpoints do not end until resume is closed.
type pausedCheckpoints struct {
	Machine
	resume <-chan struct{}
}

func (m pausedCheckpoints) Freeze() Changes {
	changes := m.Machine.Freeze()
	changes.Durable = func() bool {
		<-m.resume
		return false
	}
	return changes
}

// The end of the older checkpoint would overwrite the snapshot's.
func TestSnapshotWaitsForARunningCheckpoint(t *testing.T) {
	const slowID = 3
	pause, resume := context.WithCancel(t.Context())
	defer resume()
	w := newCluster(t, 3, 1, func(c *Config) {
		if c.RaftID == slowID {
			create := c.Machine
			c.Machine = func(shard uint32, r Reader, j Journal) (Machine, error) {
				m, err := create(shard, r, j)
				return pausedCheckpoints{m, pause.Done()}, err
			}
		}
	})
	store, toy := w.nodes[slowID].store.Load(), w.nodes[slowID].toy(0)
	sh, done := store.shard(0), make(chan error, 2)
	onShard := func(condition func() bool) bool {
		holds, _ := callOnShard(t.Context(), sh, func(answer func(bool, error)) { answer(condition(), nil) })
		return holds
	}
	index := w.must(0, "a=old").Index
	w.converge(1)
	go func() { done <- store.CheckpointAt(t.Context(), 0, index) }()
	eventually(t, "a checkpoint begins", func() bool { return onShard(func() bool { return sh.frozen.index != 0 }) })
	w.setCut(slowID, true)
	w.must(0, "a=new")
	var snapshot bytes.Buffer
	var leader *testNode
	eventually(t, "the leader writes a snapshot", func() bool {
		snapshot.Reset()
		leader = w.leader(0)
		return leader.store.Load().Backup(t.Context(), 0, &snapshot) == nil
	})
	go func() { done <- store.Receive(leader.id, &snapshot) }()
	waiting := func() bool { return sh.arrived != nil }
	eventually(t, "the snapshot arrives", func() bool { return len(done) > 0 || onShard(waiting) })
	if !onShard(waiting) { // in a later turn of the engine
		t.Fatal("the snapshot did not wait for the checkpoint")
	}
	resume()
	for range cap(done) {
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	}
	if got := toy.get("a"); got != "new" {
		t.Errorf("after the checkpoint: a=%s, want the snapshot's a=new", got)
	}
}
