package ledger

import (
	"fmt"
	"slices"
)

// offer records a handoff offer, and replicates the holder's lease if it is not in the log yet.
func (t *Tasks) offer(c *HandoffOffer) Outcome {
	if bad := c.check(); bad != "" {
		return Outcome{Code: Invalid, ID: c.ID, Detail: bad}
	}
	if _, e := t.find(c.ID); e != nil && e.x != nil {
		if known := slices.IndexFunc(e.x.Handoffs, func(h Handoff) bool { return h.Key == c.Key && h.From == c.Agent }); known >= 0 {
			return replayOffer(e, &e.x.Handoffs[known], c)
		}
	}
	i, e, o := t.checkClaim(c.ID, claim{verb: VerbHandoffOffered, agent: c.Agent, node: c.Node, epoch: c.Epoch})
	switch {
	case e == nil:
		return o
	case e.x != nil && e.x.Terms.Self:
		return Outcome{Code: Invalid, ID: c.ID, Detail: "only the agent that declared this task can perform it"}
	case e.state != StateReady && e.state != StateRunning:
		return e.outcome(BadState, false)
	case e.x.OpenHandoff() != nil:
		o := e.outcome(HandoffOpen, false)
		o.Detail = HandoffID(e.id, e.x.OpenHandoff().Number)
		return o
	}
	if e.x == nil {
		e.x = new(Txn)
	}
	if !e.open() {
		e.agent, e.epoch, e.ended, e.err = c.Agent, c.Epoch, endNone, ""
		e.x.Node, e.x.Instance, e.x.Leased = c.Node, "", c.AssignedMillis
	}
	h := e.x.remember(Handoff{State: HandoffOffered, Key: c.Key, From: c.Agent, FromEpoch: c.Epoch, To: c.To, Person: c.Person, Capability: c.Capability,
		OfferedMillis: t.now, AnswerByMillis: c.AnswerByMillis, ChangedMillis: t.now, Pack: clone(c.Pack)})
	t.indexHandoffs(e.id)
	t.rec = Record{Verb: VerbHandoffOffered, Agent: c.Agent, Actor: c.Node, Epoch: c.Epoch, AssignedMillis: c.AssignedMillis, StartedMillis: c.StartedMillis,
		ParamsDigest: digest(c.Pack), Detail: fmt.Sprintf("%d to %s", h.Number, c.To)}
	t.recordHandoffChange(i, e, h)
	o = e.outcome(OK, false)
	o.Detail = HandoffID(e.id, h.Number)
	return o
}

func (c *HandoffOffer) check() string {
	switch {
	case c.Agent == "" || c.To == "" || max(len(c.Agent), len(c.Node), len(c.To), len(c.Capability), len(c.Key)) > maxCapabilityBytes:
		return "the sender or the receiver is missing, or a name is too long"
	case c.Key == "":
		return "the offer has no idempotency key"
	case c.Agent == c.To && !c.Person:
		return "an agent cannot offer a task to itself"
	case len(c.Pack) > MaxPackBytes:
		return fmt.Sprintf("the handoff context exceeds %d bytes", MaxPackBytes)
	}
	return ""
}

// replayOffer returns the outcome of an offer whose idempotency key already exists.
func replayOffer(e *entry, h *Handoff, c *HandoffOffer) Outcome {
	code := OK
	if h.Pack != nil && digest(h.Pack) != digest(c.Pack) || h.FromEpoch != c.Epoch {
		code = KeyReused
	}
	o := e.outcome(code, code == OK)
	o.Detail = HandoffID(e.id, h.Number)
	return o
}

// remember appends a handoff, then drops old handoffs and contexts beyond the limits.
func (x *Txn) remember(h Handoff) *Handoff {
	h.Number = 1
	if n := len(x.Handoffs); n > 0 {
		h.Number = x.Handoffs[n-1].Number + 1
	}
	x.Handoffs = append(slices.Clone(x.Handoffs[max(0, len(x.Handoffs)+1-MaxHandoffs):]), h)
	for i := range len(x.Handoffs) - MaxHandoffPacks {
		x.Handoffs[i].Pack = nil
	}
	return &x.Handoffs[len(x.Handoffs)-1]
}

// recordHandoffChange writes the record and the event for a change to a running task's handoff.
func (t *Tasks) recordHandoffChange(i uint32, e *entry, h *Handoff) {
	t.move(i, e, StateRunning, false)
	told := *h
	t.events[len(t.events)-1].Handoff = &told
}

func (t *Tasks) accept(c *HandoffAccept) Outcome {
	if c.Agent == "" || max(len(c.Agent), len(c.Node)) > maxNameBytes || c.HeldMillis < 0 || c.HeldMillis > maxDelayMillis {
		return Outcome{Code: Invalid, ID: c.ID, Detail: "the receiver's name is missing, a name is too long, or the lease time is out of range"}
	}
	i, e := t.find(c.ID)
	if e == nil {
		return Outcome{Code: NotFound, ID: c.ID}
	}
	h := e.x.Handoff(c.Number)
	switch {
	case h == nil:
		return e.outcome(NotFound, false)
	case h.State == HandoffAccepted && h.To == c.Agent && e.open() && e.agent == c.Agent && e.epoch == h.Epoch:
		return e.outcome(OK, true)
	case !h.State.Open() || h.AnswerByMillis > 0 && h.AnswerByMillis <= t.now && h.State == HandoffOffered:
		return e.outcome(HandoffOver, false)
	}
	t.rec = Record{Agent: c.Agent, Actor: c.Node, Detail: VerbHandoffAccepted}
	switch {
	case h.To != c.Agent:
		return t.recordRejection(e, NotReceiver)
	case e.deadline > 0 && e.deadline <= t.now:
		return t.recordRejection(e, DeadlinePassed)
	case t.approvedBy(e, c.Agent):
		return t.recordRejection(e, SelfApproval)
	}
	t.grant(e, c.Agent, c.Node, "")
	e.x.HeldMillis = c.HeldMillis
	h.State, h.Epoch, h.ChangedMillis, h.Reason = HandoffAccepted, e.epoch, t.now, ""
	t.rec = Record{Verb: VerbHandoffAccepted, Agent: c.Agent, Actor: c.Node, Epoch: e.epoch, Detail: fmt.Sprintf("%d from %s", h.Number, h.From)}
	t.recordHandoffChange(i, e, h)
	t.pass(&PassReservations{Task: e.id, From: h.From, To: c.Agent, Millis: c.HeldMillis})
	return e.outcome(OK, false)
}

func (t *Tasks) answer(c *HandoffAnswer) Outcome {
	if c.As <= HandoffAccepted && c.As != HandoffQueued || c.As >= handoffEnd || max(len(c.By), len(c.Node), len(c.Next)) > maxNameBytes || len(c.Reason) > maxErrorBytes {
		return Outcome{Code: Invalid, ID: c.ID, Detail: "the handoff response is invalid, or a name or the reason is too long"}
	}
	i, e := t.find(c.ID)
	if e == nil {
		return Outcome{Code: NotFound, ID: c.ID}
	}
	h := e.x.Handoff(c.Number)
	who := ""
	switch {
	case h == nil:
		return e.outcome(NotFound, false)
	case c.As == HandoffWithdrawn:
		who = h.From
	default:
		who = h.To
	}
	switch {
	case c.By == who && h.State == c.As, c.As == HandoffRefused && slices.Contains(h.Asked, c.By):
		return e.outcome(OK, true)
	case !h.State.Open():
		return e.outcome(HandoffOver, false)
	case c.As == HandoffEnded && (c.By != who || h.State != HandoffOffered || h.AnswerByMillis == 0 || h.AnswerByMillis > t.now):
		return e.outcome(NotDue, false)
	case c.By != who:
		t.rec = Record{Agent: c.By, Actor: c.Node, Detail: handoffVerbs[c.As]}
		return t.recordRejection(e, NotReceiver)
	}
	h.Reason, h.ChangedMillis = c.Reason, t.now
	t.rec = Record{Verb: handoffVerbs[c.As], Agent: c.By, Actor: c.Node, Detail: fmt.Sprintf("%d", h.Number)}
	if reason := t.reason(e, c.Reason); reason != "" {
		t.rec.Detail += ": " + reason
	}
	if c.Next != "" && h.Capability != "" && c.Next != h.From && !slices.Contains(h.Asked, c.Next) && len(h.Asked) < maxHandoffAsked && c.As != HandoffQueued && c.As != HandoffWithdrawn {
		h.Asked = append(slices.Clone(h.Asked), h.To)
		h.State, h.To, h.AnswerByMillis = HandoffOffered, c.Next, c.AnswerByMillis
		t.rec.Detail += "; now to " + c.Next
	} else if h.State = c.As; c.As == HandoffWithdrawn {
		h.Pack = nil
	}
	t.recordHandoffChange(i, e, h)
	return e.outcome(OK, false)
}

var handoffVerbs = [handoffEnd]string{HandoffQueued: VerbHandoffQueued, HandoffRefused: VerbHandoffRefused,
	HandoffWithdrawn: VerbHandoffWithdrawn, HandoffEnded: VerbHandoffEnded}

// updateHandoffs runs after each state change of a task with handoffs. It ends the open offer if the
// sender's lease has ended. The handoff context is kept for the next holder.
func (t *Tasks) updateHandoffs(e *entry) {
	if e.state.Terminal() {
		if at, ok := slices.BinarySearchFunc(t.handed, e.id, TaskID.Compare); ok {
			t.handed = slices.Delete(t.handed, at, at+1)
		}
	} else {
		t.indexHandoffs(e.id)
	}
	h := e.x.OpenHandoff()
	if h == nil || e.state == StateRunning && e.epoch == h.FromEpoch && e.agent == h.From {
		return
	}
	h.State, h.Reason, h.ChangedMillis = HandoffEnded, "the sender's lease ended: the task is "+e.state.String(), t.now
	t.rec = Record{Verb: VerbHandoffEnded, Agent: h.From, Epoch: h.FromEpoch, Detail: fmt.Sprintf("%d to %s", h.Number, h.To)}
	t.record(e, e.state, e.state)
	told := *h
	t.events[len(t.events)-1].Handoff = &told
}

func (t *Tasks) indexHandoffs(id TaskID) {
	if at, ok := slices.BinarySearchFunc(t.handed, id, TaskID.Compare); !ok {
		t.handed = slices.Insert(t.handed, at, id)
	}
}
