package rules

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/ops"
)

// An approver may not perform the task. The ledger compares names, but a token with the agent role acts
// under other names too. Only the node that serves the token's request can detect this. It returns the
// lease and has the shard's leader keep the task from that agent for a while.
const (
	barFor    = time.Minute
	maxBarred = 1 << 14 // tasks; further ones are only returned
)

// barred holds the agents that may not receive a task, on its shard's leader.
type barred struct {
	some  atomic.Bool
	mu    sync.Mutex
	until map[ledger.TaskID]map[string]int64 // ms, by agent
}

type barRequest struct {
	ID    ledger.TaskID `json:"id"`
	Agent string        `json:"agent"`
}

// ActsAndApproves reports whether a caller has both the agent role and the right to approve.
func ActsAndApproves(c *api.Caller) bool {
	return len(c.Roles) > 1 && c.Proven() && slices.Contains(c.Roles, api.RoleAgent) && ops.HasScope(c, ops.Approve)
}

// Bar keeps a task from an agent whose token approved it. If the leader is unreachable, the agent's
// node returns the next lease too.
func (n *Rules) Bar(ctx context.Context, id ledger.TaskID, agent string) {
	_, _ = route.OnLeader(ctx, n.Router, id.Shard(), route.MethodBarAgent, barRequest{id, agent}, n.barHere)
}

func (n *Rules) barHere(_ context.Context, q barRequest) (struct{}, error) {
	b := &n.barred
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.until[q.ID] == nil && len(b.until) < maxBarred {
		b.until[q.ID] = map[string]int64{}
	}
	if agents := b.until[q.ID]; agents != nil {
		agents[q.Agent] = n.NowMillis() + barFor.Milliseconds()
		b.some.Store(true)
	}
	return struct{}{}, nil
}

// Run starts the loop that forgets expired exclusions.
func (n *Rules) Run() { n.Loop(func() { n.Every(barFor, n.unbar) }) }

func (n *Rules) unbar() {
	b, now := &n.barred, n.NowMillis()
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.until, func(_ ledger.TaskID, agents map[string]int64) bool {
		maps.DeleteFunc(agents, func(_ string, until int64) bool { return until <= now })
		return len(agents) == 0
	})
	b.some.Store(len(b.until) > 0)
}

// excludedFrom returns the people and agents that may not perform a task.
func (n *Rules) excludedFrom(t *task.Task) (names []string) {
	if t.Txn == nil {
		return nil
	}
	for _, a := range t.Txn.Approvals {
		names = append(names, a.By)
	}
	if b := &n.barred; b.some.Load() {
		b.mu.Lock()
		defer b.mu.Unlock()
		names = slices.AppendSeq(names, maps.Keys(b.until[t.ID]))
	}
	return names
}

// Among reports whether name is one of actors.
func Among(actors []string, name string) bool {
	return slices.ContainsFunc(actors, func(a string) bool { return ledger.SameActor(a, name) })
}

// ApproversOf returns the people and agents that may not perform a task because they approved it or wrote the
// result that it checks, as read from the local replica.
func (n *Rules) ApproversOf(id ledger.TaskID) []string {
	t, _, _ := n.localTask(id, 0)
	return n.excludedFrom(&t)
}
