package task

import (
	"slices"
	"strconv"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// A verifier that cannot say "no" stops its new effects for the whole verification period (store_lost_keys.go). An
// administrator who has reconciled the lost history can therefore end the period. Invariants, since format 9:
//
//   - The end is a mark in the shard's [Fence], so checkpoints, backups and added shards have it.
//   - The mark names its loss. A later loss starts a new period, which a late duplicate of the command does not end.
//   - The end releases only effects that would not have been in doubt without the period.

// maxPeriodReleases limits the effects that one [EndVerificationPeriod] releases.
const maxPeriodReleases = 1000

// EndVerificationPeriod stops the verification of new effects after a loss of history. Effects that wait only because of
// the period continue as after a verifier's "no". Repeat the command until its outcome is a replay.
type EndVerificationPeriod struct {
	LostUntilMillis int64 // identifies the loss; see [Fence]
	By              string
}

func periodEndMark(lostUntilMillis int64) [16]byte {
	return capabilityMark("", "verified "+strconv.FormatInt(lostUntilMillis, 10)) // a capability has a colon
}

// VerificationPeriod returns the time at which the latest verification period expires, or 0 if there was none. ended
// reports whether an administrator has ended it.
func (c *Fence) VerificationPeriod() (expiryMillis int64, ended bool) {
	if c.LostUntilMillis == 0 || !slices.Contains(c.LostKeys, originsMark) || !slices.Contains(c.LostKeys, anyVerifier) {
		return 0, false
	}
	return c.LostUntilMillis + VerificationPeriodMillis, slices.Contains(c.LostKeys, periodEndMark(c.LostUntilMillis))
}

func (t *Tasks) periodWasEnded() bool {
	return t.journal.Rules >= shard.Format9 && t.lostKeys[periodEndMark(t.restoredAt)]
}

func (t *Tasks) endVerificationPeriod(c *EndVerificationPeriod) shard.Outcome {
	switch {
	case c.By == "" || len(c.By) > wire.MaxNameBytes:
		return invalid("the caller name is missing or too long")
	case c.LostUntilMillis != t.restoredAt:
		return shard.Outcome{Code: shard.BadState, Detail: "the shard has lost history again"}
	case !t.tracksOrigins() || !t.lostKeys[anyVerifier]:
		return shard.Outcome{Replayed: true}
	}
	repeated := t.periodWasEnded()
	if !repeated {
		t.now = max(t.now, t.restoredAt+1) // the next loss must get another time, even if its host's clock is behind
		t.addFence(&Fence{LostKeys: [][16]byte{periodEndMark(t.restoredAt)}})
		t.saveFence()
		t.journal.Write(&shard.Record{Verb: shard.VerbVerificationEnd, Actor: c.By, Index: t.index, TimeMillis: t.now,
			Detail: "new effects run without a first verification"})
	}
	released := t.releaseNewEffects(c.By)
	return shard.Outcome{Replayed: repeated && released == 0}
}

// releaseNewEffects returns the number of effects that it has released.
func (t *Tasks) releaseNewEffects(by string) (released int) {
	var unknown []shard.TaskID // handled after the walk, which a change would invalidate
	for x := range t.indexedAfter(shard.TaskID{}) {
		if x.entry != nil && x.entry.state == shard.StateUnknown { // an unknown task is never paged out
			unknown = append(unknown, x.id)
		}
	}
	for _, id := range unknown {
		i, e := t.find(id)
		if !t.waitsOnlyForPeriod(e) {
			continue
		}
		t.rec = shard.Record{Verb: shard.VerbVerificationEnd, Actor: by, Epoch: e.epoch, Detail: "released without a verification"}
		t.notDone(i, e)
		released++
		if released == maxPeriodReleases {
			break
		}
	}
	return released
}

// WaitsOnlyForPeriod reports whether [EndVerificationPeriod] would release a task. It is false after a read error.
func (t *Tasks) WaitsOnlyForPeriod(id shard.TaskID) bool {
	e, _ := t.peekEntry(id)
	return e != nil && t.waitsOnlyForPeriod(e)
}

// waitsOnlyForPeriod reports whether an effect is unknown although nothing suggests that it has happened.
func (t *Tasks) waitsOnlyForPeriod(e *entry) bool {
	neverRan := t.awaitsFirstVerification(e) && t.wasOnlyDoubted(e) && !e.x.Inquiry.Happened
	return neverRan && !t.hasLostOrigin(e) && !t.hasRestoredCaller(e)
}

// hasRestoredCaller reports whether an effect is the child or undo of a workflow that the lost history might have run.
// [Tasks.mayHaveCreated] doubts such an effect even if it has no lost origin of its own.
func (t *Tasks) hasRestoredCaller(e *entry) bool {
	if e.x.Role == RoleRollback {
		workflow, _ := t.peekEntry(e.x.Of) // one that is rolling back is in memory, so no decision depends on a read error
		return workflow == nil || workflow.state != shard.StateRollingBack || t.inLostHistory(workflow)
	}
	if e.steps == nil {
		return false
	}
	return e.steps.earliest != 0 || slices.ContainsFunc(e.steps.parents, func(p parentStep) bool { return t.predatesLoss(p.Parent) })
}
