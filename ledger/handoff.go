package ledger

import (
	"fmt"
	"slices"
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

func (s HandoffState) String() string { return word(handoffNames, uint8(s)) }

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
	dst = appendUint(appendInt(dst, x.HeldMillis), uint64(len(x.Handoffs)))
	for i := range x.Handoffs {
		h := &x.Handoffs[i]
		dst = append(appendUint(dst, uint64(h.Number)), uint8(h.State))
		dst = appendUint(appendString(appendString(dst, h.Key), h.From), h.FromEpoch)
		dst = appendString(appendBool(appendString(dst, h.To), h.Person), h.Capability)
		dst = appendString(appendUint(appendStrings(dst, h.Asked), h.Epoch), h.Reason)
		dst = appendInt(appendInt(appendInt(dst, h.OfferedMillis), h.AnswerByMillis), h.ChangedMillis)
		dst = appendBytes(dst, h.Pack)
	}
	return dst
}

func (x *Txn) readHandoffs(r *reader) {
	x.HeldMillis = r.int()
	n := r.count(14)
	if n == 0 || n > MaxHandoffs {
		r.fail("invalid handoff count")
		return
	}
	x.Handoffs = make([]Handoff, n)
	for i := range x.Handoffs {
		h := &x.Handoffs[i]
		if h.Number, h.State = r.uint32(), HandoffState(r.u8()); h.State == 0 || h.State >= handoffEnd {
			r.fail("unknown handoff state")
		}
		h.Key, h.From, h.FromEpoch = r.string(), r.string(), r.uint()
		h.To, h.Person, h.Capability = r.string(), r.bool(), r.string()
		h.Asked, h.Epoch, h.Reason = readStrings(r), r.uint(), r.text()
		h.OfferedMillis, h.AnswerByMillis, h.ChangedMillis = r.int(), r.int(), r.int()
		h.Pack = nilIfEmpty(clone(r.view()))
	}
}

// Handoff commands use kinds 130 to 139. Since format 2.
const (
	kindHandoffOffer kind = iota + 130
	kindHandoffAccept
	kindHandoffAnswer
)

// HandoffOffer offers a leased task to another agent or a person. The shard leader supplies
// AssignedMillis and StartedMillis, because the lease may not be in the log yet.
type HandoffOffer struct {
	ID             TaskID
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

func (*HandoffOffer) kind() kind { return kindHandoffOffer }

// Append implements Command.
func (c *HandoffOffer) Append(dst []byte) []byte {
	dst = append(appendHead(dst, kindHandoffOffer), c.ID[:]...)
	dst = appendString(appendUint(appendString(dst, c.Agent), c.Epoch), c.Node)
	dst = appendInt(appendInt(dst, c.AssignedMillis), c.StartedMillis)
	dst = appendBool(appendString(appendString(dst, c.Key), c.To), c.Person)
	return appendBytes(appendInt(appendString(dst, c.Capability), c.AnswerByMillis), c.Pack)
}

func (c *HandoffOffer) read(r *reader) {
	r.fixed(c.ID[:])
	c.Agent, c.Epoch, c.Node = r.string(), r.uint(), r.string()
	c.AssignedMillis, c.StartedMillis = r.int(), r.int()
	c.Key, c.To, c.Person, c.Capability, c.AnswerByMillis = r.string(), r.string(), r.bool(), r.string(), r.int()
	c.Pack = r.bytes()
}

// HandoffAccept transfers the task to the offer's receiver. The ledger assigns the epoch.
type HandoffAccept struct {
	ID         TaskID
	Number     uint32
	Agent      string
	Node       string
	HeldMillis int64 // lease duration for a person; 0: the task's own
}

func (*HandoffAccept) kind() kind { return kindHandoffAccept }

// Append implements Command.
func (c *HandoffAccept) Append(dst []byte) []byte {
	dst = appendUint(append(appendHead(dst, kindHandoffAccept), c.ID[:]...), uint64(c.Number))
	return appendInt(appendString(appendString(dst, c.Agent), c.Node), c.HeldMillis)
}

func (c *HandoffAccept) read(r *reader) {
	r.fixed(c.ID[:])
	c.Number, c.Agent, c.Node, c.HeldMillis = r.uint32(), r.string(), r.string(), r.int()
}

// HandoffAnswer updates an open offer without accepting it. The receiver can refuse or queue the
// offer, the sender can withdraw it, and the shard leader ends it on timeout.
type HandoffAnswer struct {
	ID             TaskID
	Number         uint32
	As             HandoffState
	By             string // the responder; on timeout, the receiver that did not respond
	Node           string
	Reason         string
	Next           string // next agent to ask after a refusal or timeout; empty: none
	AnswerByMillis int64  // deadline for Next
}

func (*HandoffAnswer) kind() kind { return kindHandoffAnswer }

// Append implements Command.
func (c *HandoffAnswer) Append(dst []byte) []byte {
	dst = appendUint(append(appendHead(dst, kindHandoffAnswer), c.ID[:]...), uint64(c.Number))
	dst = appendString(appendString(append(dst, uint8(c.As)), c.By), c.Node)
	return appendInt(appendString(appendString(dst, c.Reason), c.Next), c.AnswerByMillis)
}

func (c *HandoffAnswer) read(r *reader) {
	r.fixed(c.ID[:])
	c.Number, c.As, c.By, c.Node = r.uint32(), HandoffState(r.u8()), r.string(), r.string()
	c.Reason, c.Next, c.AnswerByMillis = r.text(), r.string(), r.int()
}

// HandoffID returns a handoff's ID: the task ID, a dash and the handoff number.
func HandoffID(id TaskID, number uint32) string { return fmt.Sprintf("%s-%d", id, number) }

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
