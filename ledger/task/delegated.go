package task

import "github.com/quorate/quorate/ledger/shard"

// A link hands a task to another cluster, which may be out of reach for weeks. Only that cluster learns what happens, so
// the link's lease is delegated: it lasts until the link reports. A [Pin] with [DelegatedHold] records that. The shard's
// leader then ends the lease for no expiry, attempt timeout or deadline; the other cluster enforces those limits.
//
// A cancellation or a restore still makes a running effect unknown. A verifier could then only see that the effect has
// not happened yet, so neither it nor an automatic rollback starts before the link has reported. Since format 6.

// DelegatedHold is the [Pin].HoldMillis of a lease that lasts until its holder reports.
const DelegatedHold = maxDelayMillis

// isDelegated reports whether a task's pinned lease is delegated.
func (t *Tasks) isDelegated(e *entry) bool {
	return t.journal.Rules >= shard.Format6 && t.pins.holdOf(e.id) == DelegatedHold
}
