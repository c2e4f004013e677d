package task

import (
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// awaitsRetry reports whether the task waits for its next attempt after a failed one.
func (e *entry) awaitsRetry() bool {
	delayed := e.state == shard.StateSubmitted && e.notBefore != 0 && !e.suspended()
	return delayed && e.attempts > 0 && e.ended != endReleased
}

// inBackoff reports whether the task waits between two attempts, or between two tries of a step.
func (e *entry) inBackoff() bool {
	return e.awaitsRetry() || e.state == shard.StateSubmitted && e.suspended() && e.hasBackoffError()
}

// EndBackoff ends a task's wait for its next attempt, or for the next tries of its steps. It resets no count. The
// outcome is a replay if that backoff is over.
type EndBackoff struct {
	ID    shard.TaskID
	Epoch uint64 // of the attempt before the backoff
	By    string
}

func (t *Tasks) endBackoff(c *EndBackoff) shard.Outcome {
	if len(c.By) > wire.MaxNameBytes {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "the caller name is too long"}
	}
	i, e := t.find(c.ID)
	switch {
	case e == nil:
		return shard.Outcome{Code: shard.NotFound, ID: c.ID}
	case e.epoch != c.Epoch || !e.inBackoff():
		return e.outcome(shard.OK, true)
	case e.suspended():
		t.endStepBackoffs(i, e)
		return t.wake(i, e, c.By, 0)
	}
	e.notBefore = 0
	t.rec = shard.Record{Verb: shard.VerbDue, Actor: c.By, Detail: "its backoff was ended on request"}
	t.move(i, e, t.waitingState(e), false)
	return e.outcome(shard.OK, false)
}

func (t *Tasks) endStepBackoffs(i uint32, e *entry) {
	x := e.steps
	for k := range x.open {
		if o := &x.open[k]; o.kind == StepSleep && mustRead(t.stepRows.at(e, o.seq)).backoff() {
			o.due = t.now
		}
	}
	x.updateDue()
	t.expireSteps(i, e)
}
