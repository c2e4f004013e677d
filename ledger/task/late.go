package task

import (
	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/ledger/shard"
)

// A worker that is cut off finishes its task, but can report the result only after its lease has expired. If nobody
// else has had the task, running it again would only repeat the work. Since format 4, such a late completion counts.
//
// Invariants:
//
//   - It names the task's newest epoch. The ledger checks the epochs that it knows, and the shard's leader those
//     that exist only in its memory.
//   - It never changes a final state, which dependents and parents have acted on.
//   - It does not follow an attempt timeout, a manual retry or a loss of history.
//   - It passes the same gates as any other result, and its attempt counts once.

// AcceptsLate reports whether the holder of an expired lease may still complete the task.
func (t *Tasks) AcceptsLate(id shard.TaskID, agent string, epoch uint64) bool {
	e := t.peekIndexed(&id)
	return e != nil && t.acceptsLate(e, agent, epoch)
}

func (t *Tasks) acceptsLate(e *entry, agent string, epoch uint64) bool {
	hasExpired := e.awaitsRetryAfterSilence() || t.expiredInDoubt(e)
	switch {
	case e.epoch != epoch || e.agent != agent || t.journal.Rules < shard.Format4:
		return false
	case !hasExpired || epoch <= t.losses.Last().EpochFloor:
		return false
	case e.steps != nil && e.steps.epoch > epoch:
		return false
	}
	return t.pins.byTask[e.id] == nil // the expiry has deleted the pin of this lease
}

// awaitsRetryAfterSilence reports whether the task waits for another attempt only because its holder was silent.
func (e *entry) awaitsRetryAfterSilence() bool {
	if e.state != shard.StateReady && e.state != shard.StateSubmitted || e.failures() == 0 {
		return false
	}
	notFound := e.guarantee == shard.ExactlyOnce && e.ended == endSettled // its verifier found no effect
	silent := e.hasCause(cause.LeaseExpired) || e.hasCause(cause.AgentLost)
	return silent && (e.ended == endExpired || notFound)
}

// expiredInDoubt reports whether the task waits because a logged lease has expired without using an attempt. Since format 8.
func (t *Tasks) expiredInDoubt(e *entry) bool {
	waits := e.state == shard.StateReady || e.state == shard.StateSubmitted
	returned := e.ended == endReleased && e.cause.code() == cause.LeaseExpired
	return t.journal.Rules >= shard.Format8 && waits && returned
}

// reopenIfLate takes back the expiry of an attempt whose result has arrived after all.
func (t *Tasks) reopenIfLate(e *entry, c *Complete) {
	inDoubt := t.expiredInDoubt(e)
	if (e.attempts > 0 || inDoubt) && t.acceptsLate(e, c.Agent, c.Epoch) {
		if !inDoubt {
			e.attempts--
		}
		e.ended = endNone
		if t.journal.Rules >= shard.Format7 && e.x != nil && e.x.Role == RoleVerify {
			e.ready = e.created // the answer is from before the retry, and perhaps from before the effect
		}
	}
}
