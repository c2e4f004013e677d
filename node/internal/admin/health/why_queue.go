package health

import (
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/problem"
)

// aheadRequest asks a shard's leader for the tasks that go before a task of another shard.
type aheadRequest struct {
	Shard uint32           `json:"shard"`
	Task  lease.QueuedTask `json:"task"`
}

// queueAhead returns a ready task's position among the tasks of all shards. It reports whether every shard answered.
func (n *Health) queueAhead(ctx context.Context, id ledger.TaskID) (q lease.QueueAhead, complete bool) {
	if d := n.LeaseTable(id.Shard()); d != nil {
		q = d.Ahead(id)
	}
	if q.Task.ID.IsZero() { // the task has left the queue
		return q, true
	}
	ctx, cancel := n.WithPeerTimeout(ctx, route.StatsTimeout)
	defer cancel()
	shards := n.Shards()
	counts := make([]lease.QueueCounts, shards)
	errs := make([]error, shards)
	var all contain.Group
	for shard := uint32(1); shard < shards; shard++ {
		if shard != id.Shard() {
			all.Go(func() {
				counts[shard], errs[shard] = route.QueryLeader(ctx, n.Router, shard, route.MethodQueueAhead, aheadRequest{shard, q.Task}, n.aheadHere)
			})
		}
	}
	all.Wait()
	complete = true
	for shard, c := range counts {
		q.Count += c.Count
		for fleet, tasks := range c.OtherFleets {
			q.OtherFleets[fleet] += tasks
		}
		complete = complete && errs[shard] == nil
	}
	return q, complete
}

// competingTasks adds up the tasks of the fleets that one of the agents serves. The tasks of any other fleet do not
// delay these agents, and a fleet's token must not learn their number.
func (n *Health) competingTasks(byFleet map[string]int, agents []control.Agent) (total int) {
	pools := map[string]bool{}
	for i := range agents {
		pools[n.fleets.HomeOf(&agents[i]).Pool()] = true
	}
	for fleet, tasks := range byFleet {
		for pool := range pools {
			if n.eligibility.Serves(pool, fleet) {
				total += tasks
				break
			}
		}
	}
	return total
}

func (n *Health) aheadHere(_ context.Context, q aheadRequest) (lease.QueueCounts, error) {
	d := n.LeaseTable(q.Shard)
	if d == nil || d.LeaderTerm() == 0 {
		return lease.QueueCounts{}, problem.ErrNotLeader
	}
	return d.AheadOf(q.Task), nil
}
