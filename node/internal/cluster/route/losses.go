package route

import (
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/problem"
)

// LastLoss returns the end of the latest history that the cluster has lost in a restore, or a task shard in a salvage.
func LastLoss(ctx context.Context, n *Router, shard uint32) (untilMillis int64, _ error) {
	return OnLeader(ctx, n, shard, MethodLastLoss, shard, losses{n}.lastHere)
}

// ServeLastLoss registers the handler of [LastLoss].
func ServeLastLoss(n *Router) { Handle(n, MethodLastLoss, losses{n}.lastHere) }

// losses reads the losses that this node's replicas have recorded.
type losses struct{ router *Router }

// lastHere is [LastLoss] on the shard's leader.
func (l losses) lastHere(_ context.Context, shard uint32) (untilMillis int64, _ error) {
	replica := l.router.TaskShard(shard)
	if replica == nil {
		return 0, problem.ErrNotLeader
	}
	note := func(losses []ledger.Loss) {
		for _, loss := range losses {
			untilMillis = max(untilMillis, loss.ToMillis)
		}
	}
	l.router.Control.View(func(c *control.Control) { note(c.Losses()) })
	replica.View(func(s *task.Tasks) { note(s.Losses()) })
	return untilMillis, nil
}
