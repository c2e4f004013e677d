package dispatch

import (
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/raftstore"
)

// commitWait is the timeout for committing a lease.
const commitWait = 3 * time.Second

// commitLeases commits the leases in got that belong in the log, before any agent receives them.
// Rejected leases are omitted from the result. A lease that commits after the timeout is released.
func (d *Dispatcher) commitLeases(got []lease.Grant, agent string, node uint64) []lease.Grant {
	var open sync.WaitGroup
	var mu sync.Mutex // guards got and abandoned
	abandoned := false
	count := 0
	for i := range got {
		g := &got[i]
		if !g.Logged || g.Epoch != 0 {
			continue
		}
		count++
		open.Add(1)
		id, shard := g.ID, g.ID.Shard()
		done := func(r raftstore.Result) {
			defer open.Done()
			a := route.FromProposalResult(r)
			ok := a.Err == nil && a.Outcome.Code == ledger.OK
			mu.Lock()
			defer mu.Unlock()
			switch {
			case ok && abandoned:
				d.router.Propose(shard, []ledger.Command{&task.Release{ID: id, Agent: agent, Epoch: a.Outcome.Epoch}})
			case ok:
				g.Epoch = a.Outcome.Epoch
			case a.Err == nil || route.NotApplied(a.Err):
				d.unlease(shard, id)
			}
		}
		again, stop, e := d.rules.BeforeLease(id, agent)
		if len(again) > 0 {
			d.router.Propose(shard, again)
		}
		if stop || e != nil {
			if e == nil && len(again) == 0 { // the agent is one of the task's approvers
				d.reassign(id, agent)
			} else { // the current rules stop the task
				d.unlease(shard, id)
			}
			open.Done()
			continue
		}
		c := &task.Lease{ID: id, Agent: agent, Node: d.router.NodeName(node)}
		d.router.Store.Propose(shard, []raftstore.Proposal{{Command: c.Append(nil), Done: done}})
	}
	if count == 0 {
		return got
	}
	all := make(chan struct{})
	go func() { // this goroutine always exits, because the store completes every proposal
		open.Wait()
		close(all)
	}()
	ctx, cancel := d.router.WithPeerTimeout(d.router.Ctx, commitWait)
	defer cancel()
	select {
	case <-all:
	case <-ctx.Done():
	}
	mu.Lock()
	defer mu.Unlock()
	abandoned = true
	kept := make([]lease.Grant, 0, len(got)) // late callbacks still reference got
	for _, g := range got {
		if g.Epoch != 0 {
			kept = append(kept, g)
		}
	}
	return kept
}

// pinLeasedBefore pins the committed leases that [lease.Table.PinIfLeasedBefore] selects.
func (d *Dispatcher) pinLeasedBefore(agent string, got []lease.Grant) {
	d.commitPinsOf(got, func(table *lease.Table, id ledger.TaskID) *task.Pin {
		return table.PinIfLeasedBefore(id, agent, d.router.NowMillis())
	})
}
