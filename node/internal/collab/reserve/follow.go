package reserve

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/contain"
)

// followLimit bounds how long accepting a handoff waits for the transfer of reservations.
const followLimit = 5 * time.Second

// Follow transfers a task's reservations to the receiver of a handoff and returns them. The ledger has
// already transferred those in the task's own shard. If a transfer fails here, the shard's leader completes
// it shortly afterwards, and no other agent can take the reservation in between.
func (n *Reserve) Follow(ctx context.Context, c *task.PassReservations) (out []api.Reservation) {
	var shards []uint32
	for s := uint32(1); s < n.FoundingShards; s++ {
		if m := n.TaskShard(s); m != nil && m.Reserved.OfTasks.Load() > 0 && !n.Stalled(s) || m == nil && n.HasLeader(s) {
			shards = append(shards, s)
		}
	}
	if len(shards) == 0 {
		return nil
	}
	ctx, cancel := n.WithPeerTimeout(ctx, followLimit)
	defer cancel()
	var wait contain.Group
	for _, s := range shards {
		if s != c.Task.Shard() {
			wait.Go(func() { n.Do(ctx, s, []ledger.Command{c}) })
		}
	}
	wait.Wait()
	list, _, err := n.list(ctx, listRequest{Shards: shards, Task: c.Task, Agent: c.To, Limit: api.MaxPage})
	if err != nil {
		return nil
	}
	for i := range list {
		out = append(out, render(&list[i]))
	}
	return out
}

// previousHolders returns the previous holders in the chain of handoffs that led to the lease with the given
// epoch.
func previousHolders(x *task.Txn, epoch uint64) (from []string) {
	if x == nil {
		return nil
	}
	for _, h := range slices.Backward(x.Handoffs) {
		if h.State == task.HandoffAccepted && h.Epoch == epoch {
			from, epoch = append(from, h.From), h.FromEpoch
		}
	}
	return from
}
