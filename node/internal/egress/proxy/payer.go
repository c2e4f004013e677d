package proxy

// The cost of an unnamed call goes to its caller's only running task, or else to no task. A budget for a tree of tasks
// counts only the calls of that tree, so under such a budget the task that owns the account pays instead.

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

// payerTimeout limits how long an unresponsive node delays an unnamed call.
const payerTimeout = time.Second

// choosePayer sets the task that a call's record names.
func (n *Proxy) choosePayer(ctx context.Context, c *call) {
	c.payer = c.who
	switch {
	case c.tasks.Task != "" || c.who.Task == "":
	case c.tool != nil:
		if len(c.tool.creators) > 1 {
			c.payer = n.accountOwner(c)
		}
	default:
		others, err := n.otherRunning(ctx, c)
		if err == nil && len(others) == 0 {
			return
		}
		c.payer = n.accountOwner(c)
		mayBePrefetched := len(others) == 1 && !others[0].Started && others[0].StartKnownIn == streamReportDelay
		c.awaitsStart = mayBePrefetched && c.payer.Task == "" && !c.quote.Free
	}
}

// reconsiderPayer charges the caller's task if its other task has turned out to be prefetched. It runs before the caller
// gets the response, so that the wait for the report of a start overlaps the model's work.
func (n *Proxy) reconsiderPayer(ctx context.Context, c *call) {
	for c.awaitsStart {
		others, err := n.otherRunning(ctx, c)
		switch {
		case err != nil || slices.ContainsFunc(others, func(w worker) bool { return w.Started }):
			return
		case len(others) == 0:
			c.payer = c.who
			return
		case n.Cfg.Now().Sub(c.admitted) > streamReportDelay:
			return
		}
		route.Sleep(ctx, ambiguityPoll)
	}
}

// otherRunning returns some of the tasks that the caller may be running beside c.who.
func (n *Proxy) otherRunning(ctx context.Context, c *call) ([]worker, error) {
	ctx, cancel := context.WithTimeout(ctx, payerTimeout)
	defer cancel()
	q := c.agentQuery()
	q.All = true
	q.Running = true
	running, err := n.askEveryNode(ctx, q)
	if err != nil || len(running) == 0 {
		running, err = n.askEveryShard(ctx, c)
	}
	return without(running, []worker{c.who}), err
}

// accountOwner returns c.who with the nearest task, of its own and its ancestors, that a budget limits, or with no task.
func (n *Proxy) accountOwner(c *call) worker {
	record := control.Call{Credential: c.name}
	c.who.attribute(&record)
	owner := worker{Agent: c.who.Agent, Fleet: c.who.Fleet}
	lineage := append([]ledger.TaskID{record.Task}, c.who.Ancestors...)
	for i, id := range lineage {
		hasBudget := slices.ContainsFunc(n.secrets.Budgets(), func(b *control.Budget) bool { return b.Extension.Task == id && b.Matches(&record) })
		if hasBudget || i == len(lineage)-1 && len(n.budgets.TaskAccounts(&record)) > 0 {
			owner.Task = id.String()
			owner.Ancestors = lineage[i+1:]
			break
		}
	}
	return owner
}
