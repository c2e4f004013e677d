package ledger

// kindSteal follows the kinds of command_txn.go.
const kindSteal kind = 26

// MaxLoad represents 100% load. Loads are in thousandths.
const MaxLoad = 1000

// Steal moves a task that its holder gave up before starting to another agent. The new agent is
// notified only after the command is applied, so every steal is in the audit log.
//
// If the task's leases are replicated, this command moves the lease and the ledger assigns the
// epoch. Otherwise the shard leader has already moved the lease and chosen Epoch, and the ledger
// only records the steal.
type Steal struct {
	ID        TaskID
	From      string // previous holder
	FromEpoch uint64
	Agent     string // new holder
	Node      string // node that Agent is connected to
	Epoch     uint64 // epoch of the new lease; 0: the ledger assigns it
	FromLoad  uint32 // up to MaxLoad
	ToLoad    uint32
}

func (*Steal) kind() kind { return kindSteal }

// Append implements Command.
func (c *Steal) Append(dst []byte) []byte {
	dst = append(appendHead(dst, kindSteal), c.ID[:]...)
	dst = appendUint(appendString(dst, c.From), c.FromEpoch)
	dst = appendString(appendString(dst, c.Agent), c.Node)
	dst = appendUint(dst, c.Epoch)
	return appendUint(appendUint(dst, uint64(c.FromLoad)), uint64(c.ToLoad))
}

func (c *Steal) read(r *reader) {
	r.fixed(c.ID[:])
	c.From, c.FromEpoch = r.string(), r.uint()
	c.Agent, c.Node, c.Epoch = r.string(), r.string(), r.uint()
	c.FromLoad, c.ToLoad = r.uint32(), r.uint32()
}

func (t *Tasks) steal(c *Steal) Outcome {
	switch {
	case c.From == "" || c.Agent == "" || max(len(c.From), len(c.Agent), len(c.Node)) > maxNameBytes:
		return Outcome{Code: Invalid, ID: c.ID, Detail: "an agent's name is missing, or a name is too long"}
	case c.From == c.Agent:
		return Outcome{Code: Invalid, ID: c.ID, Detail: "an agent cannot steal from itself"}
	case max(c.FromLoad, c.ToLoad) > MaxLoad:
		return Outcome{Code: Invalid, ID: c.ID, Detail: "a load exceeds 1000 (100%)"}
	}
	i, e := t.find(c.ID)
	if e == nil {
		return Outcome{Code: NotFound, ID: c.ID}
	}
	stolen := Record{Verb: VerbStolen, Agent: c.Agent, Actor: c.Node, StolenFrom: c.From, FromLoad: c.FromLoad, ToLoad: c.ToLoad}
	if e.x != nil && e.x.Terms.Self {
		return Outcome{Code: Invalid, ID: c.ID, Detail: "only the agent that declared this task can perform it"}
	}
	if e.x == nil || !e.logged() {
		if c.Epoch == 0 {
			return Outcome{Code: Invalid, ID: c.ID, Detail: "the new epoch is required because this task's leases are not recorded in the log"}
		}
		if e.state != StateReady || c.FromEpoch <= e.epoch || c.Epoch <= c.FromEpoch {
			return e.outcome(NotDue, false)
		}
		t.dropPin(e)
		t.rec = stolen
		t.rec.Epoch = c.Epoch
		t.record(e, e.state, e.state)
		return e.outcome(OK, false)
	}
	if e.state != StateRunning || e.agent != c.From || e.epoch != c.FromEpoch {
		return e.outcome(NotDue, false)
	}
	t.rec = Record{Agent: c.Agent, Actor: c.Node, StolenFrom: c.From, Detail: VerbStolen}
	switch {
	case e.deadline > 0 && e.deadline <= t.now:
		return t.recordRejection(e, DeadlinePassed)
	case t.approvedBy(e, c.Agent):
		return t.recordRejection(e, SelfApproval)
	}
	t.grant(e, c.Agent, c.Node, "")
	t.rec = stolen
	t.rec.Epoch = e.epoch
	t.move(i, e, StateRunning, false)
	return e.outcome(OK, false)
}
