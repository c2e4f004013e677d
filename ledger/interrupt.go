package ledger

// Interrupt is a [Cancel] or [Timeout] of a task whose lease exists only in the shard leader's
// memory. The leader includes the lease so that the audit log names the holder. Since format 2.
type Interrupt struct {
	ID             TaskID
	TimedOut       bool
	By, Reason     string // as in Cancel
	Agent          string
	Epoch          uint64
	AssignedMillis int64
	StartedMillis  int64 // 0: not started
}

func (*Interrupt) kind() kind { return kindInterrupt }

// Append implements Command.
func (c *Interrupt) Append(dst []byte) []byte {
	dst = appendBool(append(appendHead(dst, kindInterrupt), c.ID[:]...), c.TimedOut)
	dst = appendUint(appendString(appendString(appendString(dst, c.By), c.Reason), c.Agent), c.Epoch)
	return appendInt(appendInt(dst, c.AssignedMillis), c.StartedMillis)
}

func (c *Interrupt) read(r *reader) {
	r.fixed(c.ID[:])
	c.TimedOut, c.By, c.Reason, c.Agent, c.Epoch = r.bool(), r.string(), r.text(), r.string(), r.uint()
	c.AssignedMillis, c.StartedMillis = r.int(), r.int()
}

func (t *Tasks) interrupt(c *Interrupt) Outcome {
	if c.Agent == "" || len(c.Agent) > maxNameBytes {
		return Outcome{Code: Invalid, ID: c.ID, Detail: "the agent's name is missing, or too long"}
	}
	held := c
	if _, e := t.find(c.ID); e == nil || e.state != StateReady || c.Epoch <= e.epoch || e.x != nil && e.logged() {
		held = nil // the lease is stale, or the log has its own
	}
	if c.TimedOut {
		return t.timeout(c.ID, held)
	}
	return t.cancel(&Cancel{ID: c.ID, By: c.By, Reason: c.Reason}, held)
}

// end moves a cancelled or timed-out task to its final state. If held is not nil, end first records
// that unreplicated lease. The caller sets t.rec.
func (t *Tasks) end(i uint32, e *entry, to State, held *Interrupt) {
	if held == nil {
		t.move(i, e, to, false)
		return
	}
	rec := t.rec
	t.rec = Record{Verb: VerbLease, Agent: held.Agent, Epoch: held.Epoch, AssignedMillis: held.AssignedMillis, StartedMillis: held.StartedMillis}
	t.record(e, e.state, StateRunning)
	t.rec = rec
	t.rec.Agent, t.rec.Epoch = held.Agent, held.Epoch
	from := t.setState(i, e, to)
	t.record(e, StateRunning, to)
	t.emitEvent(e, from, "", false)
}

// revokeLease revokes a replicated lease and returns its holder and epoch for the audit record. In
// format 1 it returns zero values.
func (t *Tasks) revokeLease(e *entry) (agent string, epoch uint64) {
	if t.journal.rules >= Format2 && e.open() {
		agent, epoch = e.agent, e.epoch
	}
	e.close()
	return agent, epoch
}
