package proxy

// Revoked leases are kept in memory, so they are lost while their node is down and after it has restarted. The ledger
// then stands in: it names the last holder of each task that was cancelled or has timed out. It does not know whether
// the handler has returned, so only the tasks with sensitive classes count.

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
)

// maxInterrupted limits the tasks that one listing reads, newest first.
const maxInterrupted = 10_000

// interruptedTasks is a read-only result of listInterrupted.
type interruptedTasks struct {
	list  []worker
	until int64
}

// interruptedCaches bound the listings to one a second for each purpose.
type interruptedCaches struct {
	all, beforeStart atomic.Pointer[interruptedTasks]
}

// forgottenHere returns the interrupted tasks that matching agents may have leased through this node before it started.
func (n *Proxy) forgottenHere(ctx context.Context, mine func(agent string) bool) ([]worker, error) {
	uptime := time.Since(n.started)
	if uptime >= lease.MinRevokedFor {
		return nil, nil
	}
	return n.interruptedFrom(ctx, &n.interrupted.beforeStart, uptime, mine)
}

// interruptedFrom returns the recently interrupted tasks of matching agents, among those created at least minAge ago.
func (n *Proxy) interruptedFrom(ctx context.Context, cache *atomic.Pointer[interruptedTasks], minAge time.Duration, mine func(agent string) bool) ([]worker, error) {
	cached := cache.Load()
	if cached == nil || n.NowMillis() >= cached.until {
		list, err := n.listInterrupted(ctx, minAge)
		if err != nil {
			return nil, err
		}
		cached = &interruptedTasks{list: list, until: n.NowMillis() + entitledMillis}
		cache.Store(cached)
	}
	return slices.DeleteFunc(slices.Clone(cached.list), func(w worker) bool { return !mine(w.Agent) }), nil
}

// listInterrupted reads the tasks of all agents and fleets, because callers share its result.
func (n *Proxy) listInterrupted(ctx context.Context, minAge time.Duration) (list []worker, _ error) {
	now := time.UnixMilli(n.LedgerMillis())
	filter := api.TaskFilter{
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
