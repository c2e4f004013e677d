package task

import (
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Readdress lets another person answer an open question, in place of its addressee. The stored question does not change,
// because a replay compares it. Until the answer, the step's By field has the new addressee.
//
//codec:text Name
type Readdress struct {
	ID           shard.TaskID
	Name, To, By string
}

func (t *Tasks) readdress(c *Readdress) shard.Outcome {
	i, e := t.find(c.ID)
	if e == nil {
		return shard.Outcome{Code: shard.NotFound, ID: c.ID}
	}
	s := t.stepRows.named(e, c.Name)
	switch {
	case c.To == "" || len(c.To) > wire.MaxNameBytes:
		return e.rejectStep(shard.Invalid, "the addressee must have 1 to %d bytes", wire.MaxNameBytes)
	case e.state.Terminal() || s == nil || s.Kind != StepQuestion || s.State != StepOpen:
		return e.rejectStep(shard.Invalid, "the task has no open question %.80q", c.Name)
	case s.By == c.To:
		return e.outcome(shard.OK, true)
	}
	s.By = c.To
	t.writeStep(i, e, s)
	t.rec = shard.Record{Verb: shard.VerbStepOpen, Actor: c.By, Detail: t.recordText("question " + c.Name + " readdressed to " + c.To)}
	t.record(e, e.state, e.state)
	return e.outcome(shard.OK, false)
}
