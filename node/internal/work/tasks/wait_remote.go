package tasks

import (
	"context"
	"time"

	"github.com/quorate/quorate/ledger"
)

// remoteInterval is the poll interval when waiting for a task whose shard has no local replica.
const remoteInterval = 200 * time.Millisecond

// pollStateChange polls the shard's leader until the task leaves the given state, and reports whether it did.
func (n *Tasks) pollStateChange(ctx context.Context, id ledger.TaskID, from string) bool {
	t := time.NewTicker(remoteInterval)
	defer t.Stop()
	for {
		select {
		case <-t.C:
		case <-ctx.Done():
			return false
		case <-n.Ctx.Done():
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
		for n.pollStateChange(ctx, id, from) {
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
