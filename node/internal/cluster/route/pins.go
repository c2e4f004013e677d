package route

import (
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
)

// CommitPins replicates leases of a shard that this node leads. A lease that has ended
// meanwhile is not an error: ended counts those.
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
				d.Pinned(part[i].(*ledger.Pin))
			}
		}
	}
	return ended, err
}

// enablePins lets the lease table pin leases once the shard's format has pins. Call with the lock
// held.
func (m *TaskMachine) enablePins() {
	if !m.LeaseTable.CanPin.Load() && m.Mu.Tasks.Format() >= ledger.Format3 {
		m.LeaseTable.CanPin.Store(true)
	}
}
