package tasks

import (
	"context"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
)

// listShard reads one shard's part of a list. If the shard has no leader and the filter allows a partial list,
// the response is empty and marked as missing.
func (n *Tasks) listShard(ctx context.Context, m route.Method, q listRequest) (listResponse, error) {
	readable := api.IsStale(ctx) && n.TaskShard(q.Shard) != nil
	if q.Filter.Partial && !readable && !n.HasLeader(q.Shard) {
		return listResponse{missing: true}, nil
	}
	a, err := route.Read(ctx, n.Router, q.Shard, m, q, n.tasksHere)
	if q.Filter.Partial && isNoLeader(err) && ctx.Err() == nil {
		return listResponse{missing: true}, nil
	}
	if err == nil {
		err = q.confirm(&a)
	}
	return a, err
}

func isNoLeader(err error) bool { return err != nil && problem.From(err).Code == "no_leader" }

// offerPartial adds the option of a partial list to the remedy for a shard without a leader.
func offerPartial(f *api.TaskFilter, err error) error {
	if !isNoLeader(err) || f.IdempotencyKey != "" {
		return err
	}
	e := problem.From(err)
	return e.WithHint("%s. To list the other shards, use partial=true (quorate task list --partial)", e.Hint)
}
