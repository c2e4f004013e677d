package route

import (
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
)

// CommitPins writes in-memory leases to the raft log of a shard that this node leads. It returns the number
// of leases that had already ended, which is not an error.
func (n *Router) CommitPins(ctx context.Context, shard uint32, pins []ledger.Command) (ended int, err error) {
	d := n.LeaseTable(shard)
	for part := range slices.Chunk(pins, MaxForwarded) {
		for i, a := range n.DoLocal(ctx, shard, part) {
			switch {
			case a.Err != nil:
				err = a.Err
			case a.Outcome.Code != ledger.OK:
				ended++
			case d != nil:
				d.Pinned(part[i].(*task.Pin))
			}
		}
	}
	return ended, err
}

// enablePins lets the lease table pin (replicate) leases once the shard's ledger format supports that, and
// likewise mark their expiry. The caller must hold Mu.
func (m *TaskMachine) enablePins() {
	if !m.LeaseTable.CanPin.Load() && m.Mu.Tasks.Format() >= ledger.Format3 {
		m.LeaseTable.CanPin.Store(true)
	}
	if !m.LeaseTable.CanMarkExpiry.Load() && m.Mu.Tasks.Format() >= ledger.Format8 {
		m.LeaseTable.CanMarkExpiry.Store(true)
	}
}
