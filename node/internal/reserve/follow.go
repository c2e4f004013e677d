package reserve

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/contain"
)

// followLimit bounds how long who accepts a task waits to be told of what came with it.
const followLimit = 5 * time.Second

// Follow has what an agent reserved for a task go on with the task to whom it handed that
// over, and lists it. In the task's own shard the ledger has done so. What this misses, the
// leaders of the shards do a moment later (ends.go): nobody else gets it meanwhile.
func (n *Reserve) Follow(ctx context.Context, c *ledger.PassReservations) (out []api.Reservation) {
	var shards []uint32
	for s := uint32(1); s < n.Shards; s++ {
		if m := n.TaskShard(s); m != nil && m.Reserved.OfTasks.Load() > 0 {
			shards = append(shards, s)
		}
	}
	if len(shards) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, followLimit)
	defer cancel()
	var wait contain.Group
	for _, s := range shards {
		if s != c.Task.Shard() {
			wait.Go(func() { n.Do(ctx, s, []ledger.Command{c}) })
		}
	}
	wait.Wait()
	list, _, err := n.list(ctx, listQuestion{Shards: shards, Task: c.Task, Agent: c.To, Limit: api.MaxPage})
	if err != nil {
		return nil
	}
	for i := range list {
		out = append(out, shown(&list[i]))
	}
	return out
}

// heirs are the agents whose lease of a task went on, by handing it over, to who has it now.
func heirs(x *ledger.Txn, epoch uint64) (from []string) {
	if x == nil {
		return nil
	}
	for _, h := range slices.Backward(x.Handoffs) {
		if h.State == ledger.HandoffAccepted && h.Epoch == epoch {
			from, epoch = append(from, h.From), h.FromEpoch
		}
	}
	return from
}
