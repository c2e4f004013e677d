package ledger

// Readdress lets another person answer an open question, in place of its addressee. The stored question does not change,
// because a replay compares it. Until the answer, the step's By field has the new addressee.
type Readdress struct {
	ID           TaskID
	Name, To, By string
}

func (*Readdress) kind() kind { return kindReaddress }

// Append implements Command.
func (c *Readdress) Append(dst []byte) []byte {
	dst = append(appendHead(dst, kindReaddress), c.ID[:]...)
	return appendString(appendString(appendString(dst, c.Name), c.To), c.By)
}

func (c *Readdress) read(r *reader) {
	r.fixed(c.ID[:])
	c.Name, c.To, c.By = r.text(), r.string(), r.string()
}

func (t *Tasks) readdress(c *Readdress) Outcome {
	i, e := t.find(c.ID)
	if e == nil {
		return Outcome{Code: NotFound, ID: c.ID}
	}
	s := t.stepNamed(e, c.Name)
	switch {
	case c.To == "" || len(c.To) > maxNameBytes:
		return e.rejectStep(Invalid, "the addressee must have 1 to %d bytes", maxNameBytes)
	case e.state.Terminal() || s == nil || s.Kind != StepQuestion || s.State != StepOpen:
		return e.rejectStep(Invalid, "the task has no open question %.80q", c.Name)
	case s.By == c.To:
		return e.outcome(OK, true)
	}
	s.By = c.To
	t.writeStep(i, e, s)
	t.rec = Record{Verb: VerbStepOpen, Actor: c.By, Detail: t.recordText("question " + c.Name + " readdressed to " + c.To)}
	t.record(e, e.state, e.state)
	return e.outcome(OK, false)
}
