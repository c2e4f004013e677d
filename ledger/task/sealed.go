package task

import (
	"crypto/sha256"
	"fmt"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Sealed is a pre-encoded Submit. It is forwarded to the log without being decoded again. It is not
// encrypted.
type Sealed struct {
	b     []byte
	async bool
}

// sealedHead is the size of the Submit fields before the spec: version, kind, ID and hash.
const sealedHead = 2 + len(shard.TaskID{}) + 32

// Seal appends the encoded Submit to dst. It returns the Sealed command and the extended buffer.
func (c *Submit) Seal(dst []byte) (Sealed, []byte) {
	at := len(dst)
	dst = c.Append(dst)
	return Sealed{b: dst[at:len(dst):len(dst)], async: c.Spec.Guarantee == shard.BestEffort && c.Spec.Key == ""}, dst
}

// Decoder decodes this package's commands before they are proposed. It interns names, and decoded byte strings
// alias the input. It is not safe for concurrent use.
type Decoder struct {
	names wire.Interner
	seals []Sealed // preallocated
	ends  []Complete
}

// decoderBatch is the number of commands that a Decoder allocates at once.
const decoderBatch = 64

// Command is like DecodeCommand, but it validates a Submit and returns it as a [Sealed].
func (d *Decoder) Command(b []byte) (shard.Command, error) {
	if len(b) < sealedHead || len(b) > shard.MaxCommandBytes || b[0] != wire.CommandVersion {
		return DecodeCommand(b) // too short for the fast path, or invalid
	}
	r := wire.NewReader(b)
	r.Alias, r.Names = true, &d.names
	switch wire.ReadHead(&r) {
	case kindSubmit:
		var v specView
		r.At = sealedHead
		if v.read(&r); r.End() != nil {
			break // DecodeCommand reports the error
		}
		if len(d.seals) == 0 {
			d.seals = make([]Sealed, decoderBatch)
		}
		c := &d.seals[0]
		d.seals = d.seals[1:]
		*c = Sealed{b: b, async: v.guarantee == shard.BestEffort && len(v.key) == 0}
		return c, nil
	case kindComplete:
		if len(d.ends) == 0 {
			d.ends = make([]Complete, decoderBatch)
		}
		c := &d.ends[0]
		if c.read(&r); r.End() != nil {
			*c = Complete{}
			break
		}
		d.ends = d.ends[1:]
		return c, nil
	case kindCompressed:
		c, own := new(Compressed), r // copy, so that r does not escape to the heap
		if c.read(&own); own.End() == nil {
			return c, nil
		}
	}
	return DecodeCommand(b)
}

// ID returns the task's ID.
func (c *Sealed) ID() shard.TaskID { return shard.TaskID(c.b[2:]) }

// Bytes returns the encoding. Callers must not modify it.
func (c *Sealed) Bytes() []byte { return c.b }

// Async reports whether the caller can skip waiting for the outcome. This is true for a best_effort
// task without an idempotency key.
func (c *Sealed) Async() bool { return c.async }

// Open decodes the Submit.
func (c *Sealed) Open() *Submit {
	s := new(Submit)
	r := wire.NewReader(c.b)
	wire.ReadHead(&r)
	s.read(&r)
	return s
}

func (*Sealed) CommandKind() wire.Kind { return kindSubmit }

// Append implements Command.
func (c *Sealed) Append(dst []byte) []byte { return append(dst, c.b...) }

func (c *Sealed) read(r *wire.Reader) {
	var s Submit
	s.read(r)
	*c, _ = s.Seal(nil)
}

// nilIfEmpty returns b, or nil if b is empty.
func nilIfEmpty(b []byte) []byte {
	if len(b) == 0 {
		return nil
	}
	return b
}

// Offer fills into with the task fields that are sent to an agent with a lease. These exclude the
// submitter and the request hash. It returns false if the task has finished and left memory, or if it
// cannot be read.
func (t *Tasks) Offer(id *shard.TaskID, into *Task) bool {
	return t.PeekOffer(id, into) && into.Load(AllPayloads) == nil
}

// PeekOffer is to Offer as [Tasks.Peek] is to [Tasks.Task].
func (t *Tasks) PeekOffer(id *shard.TaskID, into *Task) bool {
	e := t.peekIndexed(id)
	if e == nil || e.evicted() {
		return false
	}
	var v specView
	r := wire.NewReader(e.spec)
	v.read(&r)
	if err := r.End(); err != nil {
		panic(fmt.Sprintf("ledger: invariant: task %s in memory: %v", e.id, err))
	}
	*into = Task{ID: e.id, State: e.state, Epoch: e.epoch, Attempts: e.attempts, Error: e.err, Txn: e.x.copy(), Steps: e.steps.summary()}
	into.Cause = e.currentCause().String()
	s := &into.Spec
	s.Fleet, s.Action, s.Target = e.class.fleet, e.class.action, e.class.target
	s.Key, s.Session, s.Description, s.Input, s.Context = string(v.key), string(v.session), string(v.description), nilIfEmpty(v.input), nilIfEmpty(v.context)
	s.Priority, s.Guarantee, s.LeaseMillis, s.DeadlineMillis, s.Parent = v.priority, v.guarantee, v.lease, e.deadline, v.parent
	s.Affinity = string(v.affinity)
	if e.flags&flagRelated != 0 {
		s.Provenance = provenanceOfCustomer(string(v.customer()))
	}
	t.attachFields(into, e.stored, PayloadInput|PayloadContext)
	return true
}

// Stencil is a template for Submits that differ only in ID, key and input, as is typical within a
// batch. It encodes the shared fields once.
type Stencil struct {
	front, afterKey, back []byte // the encoded spec before the key, between key and input, and after the input
	hashInput             []byte // input of RequestHash; starts with the shared prefix
	hashPrefixLen         int
	guarantee             shard.Guarantee
}

// NewStencil returns a Stencil with the shared fields of c.
func NewStencil(c *Submit) *Stencil {
	s := &c.Spec
	x := &Stencil{front: s.appendFront(nil, true), back: s.appendBack(nil), guarantee: s.Guarantee}
	x.afterKey = s.appendMiddle(wire.AppendString(nil, s.SubmittedBy))
	x.hashInput = s.appendMiddle(append(s.appendFront(nil, false), 0, 0)) // RequestHash leaves out key and submitter
	x.hashPrefixLen = len(x.hashInput)
	return x
}

// Seal is like [Submit.Seal] for the given ID, key and input. It also computes the RequestHash.
func (x *Stencil) Seal(dst []byte, id shard.TaskID, key string, input []byte) (Sealed, []byte) {
	x.hashInput = append(wire.AppendBytes(x.hashInput[:x.hashPrefixLen], input), x.back...)
	hash := sha256.Sum256(x.hashInput)
	at := len(dst)
	dst = append(append(wire.AppendHead(dst, kindSubmit), id[:]...), hash[:]...)
	dst = append(wire.AppendString(append(dst, x.front...), key), x.afterKey...)
	dst = append(wire.AppendBytes(dst, input), x.back...)
	return Sealed{b: dst[at:len(dst):len(dst)], async: x.guarantee == shard.BestEffort && key == ""}, dst
}
