package proxy

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
)

const (
	reportDelay       = 2 * time.Second        // within which a worker reports a start or an outcome
	streamReportDelay = 200 * time.Millisecond // within which a prefetching worker reports a start
	ambiguityPoll     = 50 * time.Millisecond
)

// disambiguate corrects the task of a call that names none, or rejects the call.
func (n *Proxy) disambiguate(ctx context.Context, c *call) error {
	if c.tasks.Task != "" || c.who.Task == "" || c.quote.Free || !n.budgets.LimitsTasks() {
		return nil
	}
	q := c.tasks
	q.All = true
	_, node, ok := n.findHeldTask(ctx, c.tasks)
	for waited := time.Duration(0); ok && ctx.Err() == nil; waited += ambiguityPoll {
		held := n.allHeldAt(ctx, node, q)
		if len(held) == 0 {
			break
		}
		c.who = held[0]
		own := n.taskAccounts(c, c.who)
		i := slices.IndexFunc(held, func(w worker) bool {
			mayRun := w.Started || w.Agent != c.who.Agent || waited < w.StartKnownIn
			return mayRun && !slices.Equal(n.taskAccounts(c, w), own)
		})
		if i < 0 {
			break
		}
		if waited >= reportDelay {
			return problem.CallNotAllowed.Errorf("a budget has a limit per task, and this call could belong to task %s or %s", c.who.Task, held[i].Task).
				WithHint("%s", taskKeyHint)
		}
		route.Sleep(ctx, ambiguityPoll)
	}
	return ctx.Err()
}

// taskAccounts returns the per-task accounts that a call would be charged to if it belonged to w's task.
func (n *Proxy) taskAccounts(c *call, w worker) []control.AccountID {
	x := control.Call{Credential: c.name}
	w.attribute(&x)
	return n.budgets.TaskAccounts(&x)
}

// startKnownIn returns how long a call must wait to learn whether an agent has started a task that it got at the given time.
func (n *Proxy) startKnownIn(agent string, sinceMillis int64) time.Duration {
	switch {
	case n.agents.Prefetches(agent):
		return streamReportDelay
	case n.NowMillis()-sinceMillis < reportDelay.Milliseconds():
		return reportDelay
	}
	return 0
}

// isQueuedBehind reports whether the agent that runs first would by now have reported the start of h, and has not.
func (n *Proxy) isQueuedBehind(h lease.ActiveTask, first *worker) bool {
	reportsStarts := h.Agent == first.Agent && (first.Started || n.agents.Prefetches(h.Agent))
	return reportsStarts && !h.Begun && n.NowMillis()-h.Since >= n.startKnownIn(h.Agent, h.Since).Milliseconds()
}
