package task

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger/internal/enum"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Handoff limits.
const (
	MaxPackBytes    = 64 << 10 // size of the handoff context
	MaxHandoffs     = 16       // handoffs kept per task; the oldest is dropped first
	MaxHandoffPacks = 4        // handoffs that keep their context: 256 KiB per task, like a task checkpoint
	maxHandoffAsked = 32       // agents that one offer can go to
)

// HandoffState is the status of a handoff offer. The values are part of the encoding.
type HandoffState uint8

// The handoff states. In the open states, offered and queued, the sender still holds the task.
const (
	HandoffOffered   HandoffState = iota + 1
	HandoffQueued                 // the receiver will accept later
	HandoffAccepted               // the receiver holds the task
	HandoffRefused                // by the receiver
	HandoffWithdrawn              // by the sender
	HandoffEnded                  // the offer timed out, or the sender's lease ended first
	handoffEnd
)

var handoffNames = []string{"", "offered", "queued", "accepted", "refused", "withdrawn", "ended"}

func (s HandoffState) String() string { return enum.Name(handoffNames, uint8(s)) }

// Open reports whether the receiver can still accept.
func (s HandoffState) Open() bool { return s == HandoffOffered || s == HandoffQueued }

// Handoff is a holder's offer to transfer a task, with the context that the receiver needs. The
// first offer replicates the sender's lease, and all later leases of the task are replicated too. A
// single command can then atomically end one lease and start the next.
type Handoff struct {
	Number         uint32 // sequence number within the task, from 1
	State          HandoffState
	Key            string // the sender's idempotency key
	From           string
	FromEpoch      uint64
	To             string   // the receiver
	Person         bool     // To is a person, whose lease is not renewed
	Capability     string   // any agent with this capability may be asked; empty: only To
	Asked          []string // agents asked before To
	Epoch          uint64   // epoch of the receiver's lease; 0: not accepted
	Reason         string   // why the offer was refused, queued or ended
	OfferedMillis  int64
	AnswerByMillis int64 // offer deadline; 0: until the sender's lease ends
	ChangedMillis  int64
	Pack           []byte // handoff context, as JSON; nil: dropped
}

// Versions of the Txn encoding.
const (
	txnVersionHandoffs = 2 // adds handoffs
	txnVersionCheck    = 3 // adds checks, and a flag for whether handoffs follow
)

// appendHandoffs appends HeldMillis, the handoff count, and each handoff's fields in declaration
// order.
func (x *Txn) appendHandoffs(dst []byte) []byte {
	dst = wire.AppendUint(wire.AppendInt(dst, x.HeldMillis), uint64(len(x.Handoffs)))
	for i := range x.Handoffs {
		h := &x.Handoffs[i]
		dst = append(wire.AppendUint(dst, uint64(h.Number)), uint8(h.State))
		dst = wire.AppendUint(wire.AppendString(wire.AppendString(dst, h.Key), h.From), h.FromEpoch)
		dst = wire.AppendString(wire.AppendBool(wire.AppendString(dst, h.To), h.Person), h.Capability)
		dst = wire.AppendString(wire.AppendUint(wire.AppendStrings(dst, h.Asked), h.Epoch), h.Reason)
		dst = wire.AppendInt(wire.AppendInt(wire.AppendInt(dst, h.OfferedMillis), h.AnswerByMillis), h.ChangedMillis)
		dst = wire.AppendBytes(dst, h.Pack)
	}
	return dst
}

func (x *Txn) readHandoffs(r *wire.Reader) {
	x.HeldMillis = r.Int()
	n := r.Count(14)
	if n == 0 || n > MaxHandoffs {
		r.Fail("invalid handoff count")
		return
	}
	x.Handoffs = make([]Handoff, n)
	for i := range x.Handoffs {
		h := &x.Handoffs[i]
		if h.Number, h.State = r.Uint32(), HandoffState(r.U8()); h.State == 0 || h.State >= handoffEnd {
			r.Fail("unknown handoff state")
		}
		h.Key, h.From, h.FromEpoch = r.Str(), r.Str(), r.Uint()
		h.To, h.Person, h.Capability = r.Str(), r.Bool(), r.Str()
		h.Asked, h.Epoch, h.Reason = wire.ReadStrings(r), r.Uint(), r.Text()
		h.OfferedMillis, h.AnswerByMillis, h.ChangedMillis = r.Int(), r.Int(), r.Int()
		h.Pack = nilIfEmpty(wire.Clone(r.View()))
	}
}

// HandoffOffer offers a leased task to another agent or a person. The shard leader supplies
// AssignedMillis and StartedMillis, because the lease may not be in the log yet.
type HandoffOffer struct {
	ID             shard.TaskID
	Agent          string
	Epoch          uint64
	Node           string
	AssignedMillis int64
	StartedMillis  int64
	Key            string // idempotency key; a repeated offer returns the existing handoff
	To             string
	Person         bool
	Capability     string
	AnswerByMillis int64
	Pack           []byte // handoff context, as JSON
}

// HandoffAccept transfers the task to the offer's receiver. The ledger assigns the epoch.
type HandoffAccept struct {
	ID         shard.TaskID
	Number     uint32
	Agent      string
	Node       string
	HeldMillis int64 // lease duration for a person; 0: the task's own
}

// HandoffAnswer updates an open offer without accepting it. The receiver can refuse or queue the
// offer, the sender can withdraw it, and the shard leader ends it on timeout.
//
//codec:text Reason
type HandoffAnswer struct {
	ID             shard.TaskID
	Number         uint32
	As             HandoffState
	By             string // the responder; on timeout, the receiver that did not respond
	Node           string
	Reason         string
	Next           string // next agent to ask after a refusal or timeout; empty: none
	AnswerByMillis int64  // deadline for Next
}

// HandoffID returns a handoff's ID: the task ID, a dash and the handoff number.
func HandoffID(id shard.TaskID, number uint32) string { return fmt.Sprintf("%s-%d", id, number) }

// OpenHandoff returns the task's open offer, or nil.
func (x *Txn) OpenHandoff() *Handoff {
	if x == nil || len(x.Handoffs) == 0 {
		return nil
	}
	if h := &x.Handoffs[len(x.Handoffs)-1]; h.State.Open() {
		return h
	}
	return nil
}

// Handoff returns the handoff with the given number, or nil if it is unknown or was dropped.
func (x *Txn) Handoff(number uint32) *Handoff {
	if x == nil {
		return nil
	}
	if i := slices.IndexFunc(x.Handoffs, func(h Handoff) bool { return h.Number == number }); i >= 0 {
		return &x.Handoffs[i]
	}
	return nil
}

// Handed calls fn for each unfinished task that has handoffs, in ID order. fn must not modify the
// handoffs.
func (t *Tasks) Handed(fn func(Brief, []Handoff)) {
	for _, id := range t.handed {
		if i := t.byID.find((*[16]byte)(&id)); i != 0 {
			e := t.slab.at(i)
			fn(e.brief(), e.x.Handoffs)
		}
	}
}

// ExternalCapability is the capability of a declared task that stands for work from outside the cluster. Since
// format 6, its holder can hand it off, unlike any other declared task.
const ExternalCapability = "handoff:external"

func (t *Tasks) external(e *entry) bool {
	return t.journal.Rules >= shard.Format6 && e.class.capability == ExternalCapability
}

// offer records a handoff offer, and replicates the holder's lease if it is not in the log yet.
func (t *Tasks) offer(c *HandoffOffer) shard.Outcome {
	if bad := c.check(); bad != "" {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: bad}
	}
	if _, e := t.find(c.ID); e != nil && e.x != nil {
		if known := slices.IndexFunc(e.x.Handoffs, func(h Handoff) bool { return h.Key == c.Key && h.From == c.Agent }); known >= 0 {
			return replayOffer(e, &e.x.Handoffs[known], c)
		}
	}
	i, e, o := t.checkClaim(c.ID, claim{verb: shard.VerbHandoffOffered, agent: c.Agent, node: c.Node, epoch: c.Epoch})
	switch {
	case e == nil:
		return o
	case e.x != nil && e.x.Terms.Self && !t.external(e):
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "only the agent that declared this task can perform it"}
	case e.state != shard.StateReady && e.state != shard.StateRunning:
		return e.outcome(shard.BadState, false)
	case e.x.OpenHandoff() != nil:
		o := e.outcome(shard.HandoffOpen, false)
		o.Detail = HandoffID(e.id, e.x.OpenHandoff().Number)
		return o
	}
	if e.x == nil {
		e.x = new(Txn)
	}
	if !e.open() {
		e.agent, e.epoch, e.ended = c.Agent, c.Epoch, endNone
		e.clearError()
		e.x.Node, e.x.Instance, e.x.Leased = c.Node, "", c.AssignedMillis
	}
	h := e.x.remember(Handoff{State: HandoffOffered, Key: c.Key, From: c.Agent, FromEpoch: c.Epoch, To: c.To, Person: c.Person, Capability: c.Capability,
		OfferedMillis: t.now, AnswerByMillis: c.AnswerByMillis, ChangedMillis: t.now, Pack: wire.Clone(c.Pack)})
	t.indexHandoffs(e.id)
	t.rec = shard.Record{Verb: shard.VerbHandoffOffered, Agent: c.Agent, Actor: c.Node, Epoch: c.Epoch, AssignedMillis: c.AssignedMillis, StartedMillis: c.StartedMillis,
		ParamsDigest: wire.Digest(c.Pack), Detail: fmt.Sprintf("%d to %s", h.Number, c.To)}
	t.recordHandoffChange(i, e, h)
	o = e.outcome(shard.OK, false)
	o.Detail = HandoffID(e.id, h.Number)
	return o
}

func (c *HandoffOffer) check() string {
	switch {
	case c.Agent == "" || c.To == "" || max(len(c.Agent), len(c.Node), len(c.To), len(c.Capability), len(c.Key)) > wire.MaxCapabilityBytes:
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
func replayOffer(e *entry, h *Handoff, c *HandoffOffer) shard.Outcome {
	code := shard.OK
	if h.Pack != nil && wire.Digest(h.Pack) != wire.Digest(c.Pack) || h.FromEpoch != c.Epoch {
		code = shard.KeyReused
	}
	o := e.outcome(code, code == shard.OK)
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
	t.move(i, e, shard.StateRunning, false)
	told := *h
	t.events[len(t.events)-1].Handoff = &told
}

func (t *Tasks) accept(c *HandoffAccept) shard.Outcome {
	if c.Agent == "" || max(len(c.Agent), len(c.Node)) > wire.MaxNameBytes || c.HeldMillis < 0 || c.HeldMillis > maxDelayMillis {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "the receiver's name is missing, a name is too long, or the lease time is out of range"}
	}
	i, e := t.find(c.ID)
	if e == nil {
		return shard.Outcome{Code: shard.NotFound, ID: c.ID}
	}
	h := e.x.Handoff(c.Number)
	switch {
	case h == nil:
		return e.outcome(shard.NotFound, false)
	case h.State == HandoffAccepted && h.To == c.Agent && e.open() && e.agent == c.Agent && e.epoch == h.Epoch:
		t.noteRedelivered(i, e)
		return e.outcome(shard.OK, true)
	case !h.State.Open() || h.AnswerByMillis > 0 && h.AnswerByMillis <= t.now && h.State == HandoffOffered:
		return e.outcome(shard.HandoffOver, false)
	}
	t.rec = shard.Record{Agent: c.Agent, Actor: c.Node, Detail: shard.VerbHandoffAccepted}
	switch {
	case h.To != c.Agent:
		return t.recordRejection(e, shard.NotReceiver)
	case e.deadline > 0 && e.deadline <= t.now:
		return t.recordRejection(e, shard.DeadlinePassed)
	case t.approvedBy(e, c.Agent):
		return t.recordRejection(e, shard.SelfApproval)
	}
	t.grant(e, c.Agent, c.Node, "")
	e.x.HeldMillis = c.HeldMillis
	h.State, h.Epoch, h.ChangedMillis, h.Reason = HandoffAccepted, e.epoch, t.now, ""
	t.rec = shard.Record{Verb: shard.VerbHandoffAccepted, Agent: c.Agent, Actor: c.Node, Epoch: e.epoch, Detail: fmt.Sprintf("%d from %s", h.Number, h.From)}
	t.recordHandoffChange(i, e, h)
	t.booked.pass(&PassReservations{Task: e.id, From: h.From, To: c.Agent, Millis: c.HeldMillis})
	return e.outcome(shard.OK, false)
}

func (t *Tasks) answer(c *HandoffAnswer) shard.Outcome {
	if c.As <= HandoffAccepted && c.As != HandoffQueued || c.As >= handoffEnd || max(len(c.By), len(c.Node), len(c.Next)) > wire.MaxNameBytes || len(c.Reason) > wire.MaxErrorBytes {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "the handoff response is invalid, or a name or the reason is too long"}
	}
	i, e := t.find(c.ID)
	if e == nil {
		return shard.Outcome{Code: shard.NotFound, ID: c.ID}
	}
	h := e.x.Handoff(c.Number)
	who := ""
	switch {
	case h == nil:
		return e.outcome(shard.NotFound, false)
	case c.As == HandoffWithdrawn:
		who = h.From
	default:
		who = h.To
	}
	switch {
	case c.By == who && h.State == c.As, c.As == HandoffRefused && slices.Contains(h.Asked, c.By):
		return e.outcome(shard.OK, true)
	case !h.State.Open():
		return e.outcome(shard.HandoffOver, false)
	case c.As == HandoffEnded && (c.By != who || h.State != HandoffOffered || h.AnswerByMillis == 0 || h.AnswerByMillis > t.now):
		return e.outcome(shard.NotDue, false)
	case c.By != who:
		t.rec = shard.Record{Agent: c.By, Actor: c.Node, Detail: handoffVerbs[c.As]}
		return t.recordRejection(e, shard.NotReceiver)
	}
	h.Reason, h.ChangedMillis = c.Reason, t.now
	t.rec = shard.Record{Verb: handoffVerbs[c.As], Agent: c.By, Actor: c.Node, Detail: fmt.Sprintf("%d", h.Number)}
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
	return e.outcome(shard.OK, false)
}

var handoffVerbs = [handoffEnd]string{HandoffQueued: shard.VerbHandoffQueued, HandoffRefused: shard.VerbHandoffRefused,
	HandoffWithdrawn: shard.VerbHandoffWithdrawn, HandoffEnded: shard.VerbHandoffEnded}

// updateHandoffs runs after each state change of a task with handoffs. It ends the open offer if the
// sender's lease has ended. The handoff context is kept for the next holder.
func (t *Tasks) updateHandoffs(e *entry) {
	if e.state.Terminal() {
		if at, ok := slices.BinarySearchFunc(t.handed, e.id, shard.TaskID.Compare); ok {
			t.handed = slices.Delete(t.handed, at, at+1)
		}
	} else {
		t.indexHandoffs(e.id)
	}
	h := e.x.OpenHandoff()
	if h == nil || e.state == shard.StateRunning && e.epoch == h.FromEpoch && e.agent == h.From {
		return
	}
	h.State, h.Reason, h.ChangedMillis = HandoffEnded, "the sender's lease ended: the task is "+e.state.String(), t.now
	t.rec = shard.Record{Verb: shard.VerbHandoffEnded, Agent: h.From, Epoch: h.FromEpoch, Detail: fmt.Sprintf("%d to %s", h.Number, h.To)}
	t.record(e, e.state, e.state)
	told := *h
	t.events[len(t.events)-1].Handoff = &told
}

func (t *Tasks) indexHandoffs(id shard.TaskID) {
	if at, ok := slices.BinarySearchFunc(t.handed, id, shard.TaskID.Compare); !ok {
		t.handed = slices.Insert(t.handed, at, id)
	}
}
