package route

import (
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/problem"
)

// LastLoss returns the end of the latest history that the cluster has lost in a restore, or a task shard in a salvage.
func (n *Router) LastLoss(ctx context.Context, shard uint32) (untilMillis int64, _ error) {
	return OnLeader(ctx, n, shard, MethodLastLoss, shard, n.LastLossHere)
}

// LastLossHere is [Router.LastLoss] on the shard's leader.
func (n *Router) LastLossHere(_ context.Context, shard uint32) (untilMillis int64, _ error) {
	replica := n.TaskShard(shard)
	if replica == nil {
		return 0, problem.ErrNotLeader
	}
	note := func(losses []ledger.Loss) {
		for _, loss := range losses {
			untilMillis = max(untilMillis, loss.ToMillis)
		}
	}
	n.Control.View(func(c *control.Control) { note(c.Losses()) })
	replica.View(func(s *task.Tasks) { note(s.Losses()) })
	return untilMillis, nil
}
