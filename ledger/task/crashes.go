package task

import (
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// A task that kills its worker also ends the attempts of all other tasks in that process. They get the same backoff,
// meet again, and would fail together. Since format 6, a task therefore counts its crashes: the attempts in a row that
// ended because its agent was lost or silent. The count selects an [Isolation], which the nodes enforce.
//
//   - Every crash uses an attempt, so the retry policy remains the only limit.
//   - With the default policy, the fourth attempt runs alone. Only a task that crashes there can fail.
//   - A report of the holder or a new step shows that the task can run, and resets the count.

// Isolation tells which other tasks may start on an agent together with a task.
type Isolation uint8

// The levels of isolation.
const (
	IsolationNone  Isolation = iota
	IsolationApart           // few other isolated tasks
	IsolationAlone           // no other task
)

// The crashes in a row from which a task is isolated.
const (
	crashesUntilApart = 2
	crashesUntilAlone = 3
)

// culpritNote follows the reason in the error of a task that has crashed alone.
const culpritNote = ": this task lost its agent repeatedly, also when it ran alone"

// crashState is a task's part in a series of crashes.
type crashState struct {
	count   uint32
	alone   bool // its next attempt runs alone
	culprit bool // it has crashed in such an attempt
}

func (c *crashState) append(dst []byte) []byte {
	return append(wire.AppendUint(dst, uint64(c.count)), packFlags(c.alone, c.culprit))
}

func readCrashState(r *wire.Reader) crashState {
	c := crashState{count: r.Uint32()}
	flags := r.U8()
	c.alone = flags&1 != 0
	c.culprit = flags&2 != 0
	if flags >= 1<<2 || c.count == 0 {
		r.Fail("invalid state of a series of crashes")
	}
	return c
}

// Crashes returns how many attempts in a row have lost their agent, and whether one of them ran alone.
func (r *Recovery) Crashes() (count uint32, ranAlone bool) { return r.crashes.count, r.crashes.culprit }

// Isolation returns the isolation of the task's next attempt.
func (r *Recovery) Isolation() Isolation {
	switch {
	case r.crashes.alone:
		return IsolationAlone
	case r.crashes.count >= crashesUntilApart:
		return IsolationApart
	}
	return IsolationNone
}

// noteCrash records the end of a lease without a report. Call it before the attempt is counted.
func (t *Tasks) noteCrash(e *entry, reason Reason) {
	if t.journal.Rules < shard.Format6 || reason == ReasonAttemptTimeout {
		return
	}
	r := e.recoveryForUpdate()
	nextIsLast := e.failures()-r.outage.failures+1 >= e.retryPolicy().MaxRetries
	c := &r.crashes
	c.count++
	c.culprit = c.alone
	c.alone = c.count >= crashesUntilAlone || c.count >= crashesUntilApart && nextIsLast
}

func (e *entry) forgetCrashes() {
	if e.steps != nil && e.steps.recovery != nil {
		e.steps.recovery.crashes = crashState{}
	}
}

// afterExpiry ends an attempt that is safe to repeat and whose holder has not reported. It returns the task's next state.
func (t *Tasks) afterExpiry(e *entry, c *Expire) shard.State {
	t.noteCrash(e, c.Reason)
	t.endAttempt(e, c.Agent, c.Epoch, endExpired)
	t.setError(e, c.Reason.cause(), c.Reason.String())
	to := t.afterFailure(e, true)
	if to == shard.StateFailed && c.Reason != ReasonAttemptTimeout && e.recovery().crashes.culprit {
		e.err += culpritNote
	}
	return to
}
