package route

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/raftstore"
)

// releaseInTable handles a release that need not be written; see [lease.Table.Release]. It appends the proposal that
// replaces the command, if any, to ps. If handled is false, the caller must propose c.
func (n *Router) releaseInTable(shard uint32, c *task.EndAttempt, ps []raftstore.Proposal, ref uint32, done func(raftstore.Result)) (_ []raftstore.Proposal, handled bool) {
	table := n.LeaseTable(shard)
	if table == nil || n.FormatOf(shard) < ledger.Format5 {
		return ps, false
	}
	r := table.Release(c, n.NowMillis())
	if !r.Unwritten {
		return ps, false
	}
	outcome := ledger.Outcome{Code: ledger.OK, ID: c.ID, State: ledger.StateSubmitted, Epoch: c.Epoch, Replayed: r.Replayed}
	respond := func(err error) {
		if err != nil { // the lease has ended, so the caller must repeat the command whatever the cause
			done(raftstore.Result{Err: problem.ErrNotLeader, Ref: ref})
			return
		}
		done(raftstore.Result{Outcome: outcome.Append(nil), Ref: ref})
	}
	if r.Pin == nil {
		respond(nil)
		return ps, true
	}
	return append(ps, waitPinProposal(table, r.Pin, respond)), true
}

// withLazyPin appends the wait pin that waits for a write, if there is one. table may be nil.
func withLazyPin(table *lease.Table, ps []raftstore.Proposal) []raftstore.Proposal {
	if table == nil {
		return ps
	}
	if pin := table.LazyPin(); pin != nil {
		ps = append(ps, waitPinProposal(table, pin, func(error) {})) // the task's next release repeats a failed pin
	}
	return ps
}

func waitPinProposal(table *lease.Table, pin *task.Pin, done func(error)) raftstore.Proposal {
	return raftstore.Proposal{Command: pin.Append(nil), Done: func(r raftstore.Result) {
		if a := FromProposalResult(r); a.Err == nil && a.Outcome.Code == ledger.OK {
			table.Pinned(pin)
		}
		done(r.Err)
	}}
}

// Headroom grades the disk space for a shard's repeated attempts. An exceeded budget only slows them, because the node
// keeps working. Followers report only that their space is low, so that counts as short if it leaves no majority.
func Headroom(store *raftstore.Store, shard uint32) lease.Headroom {
	level, disk, low := store.Space().Level, store.DiskHealth(), store.RejectsNew(shard)
	switch {
	case !low && (disk.BudgetBytes <= 0 || disk.BudgetBytes > smallBudgetBytes):
		return lease.HeadroomAmple
	case !low || level == raftstore.SpaceLow && !store.PeersLackSpace(shard):
		return lease.HeadroomSmall
	case level == raftstore.SpaceExhausted && disk.FreeBytes >= 0 && disk.FreeBytes < repeatFreeBytes:
		return lease.HeadroomNone
	}
	return lease.HeadroomShort
}

// repeatFreeBytes is the free space that repeated attempts leave for a restart and for completions.
const repeatFreeBytes = 12 << 20

// smallBudgetBytes is the disk budget of the edge preset.
const smallBudgetBytes = 1 << 30
