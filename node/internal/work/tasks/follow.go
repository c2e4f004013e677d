package tasks

import (
	"bytes"
	"context"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
)

// Leases and progress exist only in the memory of a shard's leader, which sends no notifications
// for them. Follow therefore polls, backing off from followMinInterval to followMaxInterval.
const (
	followMinInterval = 100 * time.Millisecond
	followMaxInterval = 2 * time.Second
)

// Follow returns a task as soon as its state, epoch, last error or progress differs from the copy that the
// caller has seen, or when the wait duration expires.
func (n *Tasks) Follow(ctx context.Context, id string, seen api.Task, wait time.Duration) (api.Task, error) {
	tid, err := n.TaskID(id)
	if err != nil {
		return api.Task{}, err
	}
	over := time.NewTimer(min(wait, lease.MaxWait))
	defer over.Stop()
	for pause := followMinInterval; ; pause = min(2*pause, followMaxInterval) {
		moved, stop := n.waiters.moves(tid)
		t, err := n.readTask(ctx, tid)
		if err != nil || t.State != seen.State || t.Epoch != seen.Epoch || t.LastError != seen.LastError || !bytes.Equal(t.Progress, seen.Progress) {
			stop()
			return t, err
		}
		look := time.NewTimer(pause)
		select {
		case <-moved:
		case <-look.C:
		case <-over.C:
			wait = 0
		case <-n.Ctx.Done():
			wait = 0
		case <-ctx.Done():
			wait = 0
		}
		look.Stop()
		if stop(); wait == 0 {
			return t, nil
		}
	}
}

// remoteInterval is the poll interval when waiting for a task whose shard has no local replica.
const remoteInterval = 200 * time.Millisecond

// pollStateChange polls the shard's leader until the task leaves the given state, and reports whether it did.
// It gives up when stop is closed.
func (n *Tasks) pollStateChange(ctx context.Context, id ledger.TaskID, from string, stop <-chan struct{}) bool {
	t := time.NewTicker(remoteInterval)
	defer t.Stop()
	for {
		select {
		case <-t.C:
		case <-ctx.Done():
			return false
		case <-stop:
			return false
		}
		if x, err := n.readTask(ctx, id); err == nil && x.State != from {
			return true
		}
	}
}

// pollUntilFinished returns a channel that is closed when the task finishes. It returns nil if the shard has
// a local replica, because the replica then wakes the waiting calls.
func (n *Tasks) pollUntilFinished(ctx context.Context, id ledger.TaskID, from string) <-chan struct{} {
	if n.TaskShard(id.Shard()) != nil {
		return nil
	}
	ended := make(chan struct{})
	n.Background(func() {
		for n.pollStateChange(ctx, id, from, n.Ctx.Done()) {
			x, err := n.readTask(ctx, id)
			if err == nil && isTerminal(x.State) {
				close(ended)
				return
			}
			if err == nil {
				from = x.State
			}
		}
	})
	return ended
}
