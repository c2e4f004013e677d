package tasks

import (
	"bytes"
	"context"
	"time"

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
