package task

import (
	"slices"

	"github.com/quorate/quorate/ledger/shard"
)

// wasOnlyDoubted reports whether an effect was created after a loss, and has its epoch from that loss's doubt. No lease
// has the epoch of a floor, so the effect has had no attempt here. It is false before format 8.
func (t *Tasks) wasOnlyDoubted(e *entry) bool {
	if e.guarantee != shard.ExactlyOnce || !t.tracksOrigins() {
		return false
	}
	return slices.ContainsFunc(t.losses, func(l shard.Loss) bool { return e.epoch == l.EpochFloor && e.created >= l.ToMillis })
}

// mayHaveStarted reports whether a task may have had a lease.
func (t *Tasks) mayHaveStarted(e *entry) bool { return e.epoch > 0 && !t.wasOnlyDoubted(e) }

// hasNothingToUndo reports whether an effect was only doubted, and nothing suggests that a lost history has performed it.
func (t *Tasks) hasNothingToUndo(e *entry) bool {
	if e.state == shard.StateCompleted || !t.wasOnlyDoubted(e) {
		return false
	}
	return e.state != shard.StateUnknown || !e.x.Inquiry.Happened && !t.hasLostOrigin(e)
}
