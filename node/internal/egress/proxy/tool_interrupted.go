package proxy

// Revoked leases are kept in memory, so they are lost while their node is down and after it has restarted. The ledger
// then stands in: it names the last holder of each task that was cancelled or has timed out. It does not know whether
// the handler has returned, so only the tasks with sensitive classes count.

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
)

// maxInterrupted limits the tasks that one listing reads, newest first.
const maxInterrupted = 10_000

// forgottenTasks caches the interrupted tasks of all agents that were created before this node started.
type forgottenTasks struct {
	list  []worker // read-only
	until int64
}

// forgottenHere returns the interrupted tasks that matching agents may have leased through this node before it started.
func (n *Proxy) forgottenHere(ctx context.Context, mine func(agent string) bool) ([]worker, error) {
	uptime := time.Since(n.started)
	if uptime >= lease.MinRevokedFor {
		return nil, nil
	}
	cached := n.forgotten.Load()
	if cached == nil || n.NowMillis() >= cached.until {
		list, err := n.listInterrupted(ctx, "", uptime)
		if err != nil {
			return nil, err
		}
		cached = &forgottenTasks{list: list, until: n.NowMillis() + entitledMillis}
		n.forgotten.Store(cached)
	}
	return ofAgents(cached.list, mine), nil
}

func ofAgents(list []worker, mine func(agent string) bool) []worker {
	return slices.DeleteFunc(slices.Clone(list), func(w worker) bool { return !mine(w.Agent) })
}

// listInterrupted returns the recently interrupted tasks that were created at least minAge ago. An empty agent matches all.
func (n *Proxy) listInterrupted(ctx context.Context, agent string, minAge time.Duration) (list []worker, _ error) {
	now := time.UnixMilli(n.LedgerMillis())
	filter := api.TaskFilter{
		AgentID:       agent,
		States:        []string{"cancelled", "timed_out"},
		FinishedSince: now.Add(-lease.MinRevokedFor),
		Until:         now.Add(-minAge),
		Limit:         api.MaxPage,
		Newest:        true,
		Brief:         true,
	}
	for read := 0; read < maxInterrupted; {
		page, err := n.tasks.Tasks(ctx, filter)
		if err != nil {
			return nil, err
		}
		for i := range page.Tasks {
			t := &page.Tasks[i]
			classes := classesOf(t)
			if t.AgentID != "" && !t.SelfLeased && slices.ContainsFunc(classes, task.Sensitive) {
				list = append(list, worker{Agent: t.AgentID, Task: t.TaskID, Classes: classes, Revoked: true})
			}
		}
		read += len(page.Tasks)
		filter.Cursor = page.NextCursor
		if filter.Cursor == "" {
			break
		}
	}
	return list, nil
}
