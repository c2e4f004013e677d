package proxy

// The cost of an unnamed call goes to its caller's only running task, or else to no task. Other tasks may run through any
// node, so the search for them runs beside the call.
//
// Invariants:
//   - The search delays a response by at most payerWait. Only the call's record and span wait longer.
//   - Budgets count the call for c.who, whichever task the record names.

import (
	"context"
	"time"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

const (
	payerTimeout = 250 * time.Millisecond // for each request of the search
	payerWait    = 2 * time.Millisecond   // keeps the search from finding the caller's next task
)

// isGuessed reports whether the call may belong to another task than that of c.who.
func (c *call) isGuessed() bool {
	if c.tool != nil {
		return len(c.tool.creators) > 1
	}
	return c.tasks.Task == "" && c.who.Task != ""
}

// payer returns the worker that the call's record names.
func (c *call) payer() *worker {
	if c.isGuessed() && !c.runsAlone.Load() {
		return &worker{Agent: c.who.Agent, Fleet: c.who.Fleet}
	}
	return &c.who
}

// searchPayer starts the search for an admitted call.
func (n *Proxy) searchPayer(c *call) {
	if c.tool != nil || !c.isGuessed() {
		return
	}
	c.searched = make(chan struct{})
	n.Background(func() {
		defer close(c.searched)
		if n.runsOneTask(context.WithoutCancel(c.in.Context()), c) {
			c.runsAlone.Store(true)
			n.budgets.ConfirmTask(c.taken)
		}
	})
}

// afterSearch calls settle once the search has ended. Until then, the budgets count the usage in record.
func (n *Proxy) afterSearch(c *call, record control.Call, pending string, settle func()) {
	if c.searched == nil {
		settle()
		return
	}
	select {
	case <-c.searched:
		settle()
	case <-time.After(payerWait):
		n.budgets.Finish(c.taken, record, pending)
		n.unsettled.Add(1)
		n.Background(func() {
			defer n.unsettled.Add(-1)
			<-c.searched
			settle()
		})
	}
}

// runsOneTask reports whether the caller runs no task beside that of c.who.
func (n *Proxy) runsOneTask(ctx context.Context, c *call) bool {
	q := c.agentQuery()
	q.All = true
	q.Running = true
	askNodes := func() ([]worker, error) {
		ctx, cancel := context.WithTimeout(ctx, payerTimeout)
		defer cancel()
		return n.askEveryNode(ctx, q)
	}
	running, err := askNodes()
	others := without(running, []worker{c.who})
	switch {
	case len(others) == 0 && (err != nil || len(running) == 0):
		ctx, cancel := context.WithTimeout(ctx, payerTimeout)
		defer cancel()
		running, err = n.askEveryShard(ctx, c)
		others = without(running, []worker{c.who})
	case err == nil && len(others) == 1 && !others[0].Started && others[0].StartKnownIn == streamReportDelay:
		route.Sleep(n.Ctx, streamReportDelay) // the other task was only prefetched if it has still not started
		q.Task = others[0].Task
		running, _ = askNodes()
		return len(running) == 1 && !running[0].Started
	}
	return err == nil && len(others) == 0
}
