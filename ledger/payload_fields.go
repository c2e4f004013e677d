package ledger

import (
	"bytes"
	"fmt"
	"math/bits"
)

// StoredPayloadBytes is the size from which a task's input, context or result is kept in the payload
// store instead of the task's row. It is part of format 3.
const StoredPayloadBytes = 2 << 10

// The slots of a task's own fields.
const (
	slotInput slot = iota
	slotContext
	slotResult
	taskSlots
)

// storedFields holds the references of a task's stored fields, which are empty in entry.spec and
// entry.result. It is never modified in place, so copies of an entry may share it.
type storedFields [taskSlots]payloadRef

// ref returns the reference in a slot. f may be nil.
func (f *storedFields) ref(s slot) payloadRef {
	if f == nil {
		return payloadRef{}
	}
	return f[s]
}

// with returns a copy of f with one slot replaced, or nil if no slot is in use.
func (f *storedFields) with(s slot, ref payloadRef) *storedFields {
	var next storedFields
	if f != nil {
		next = *f
	}
	if next[s] = ref; next == (storedFields{}) {
		return nil
	}
	return new(next)
}

func (f *storedFields) append(dst []byte) []byte {
	for s := range f {
		dst = f[s].append(dst)
	}
	return dst
}

func readStoredFields(r *reader) *storedFields {
	f := new(storedFields)
	for s := range f {
		f[s].read(r)
	}
	if *f == (storedFields{}) {
		r.fail("no stored payload")
	}
	return f
}

func (f *storedFields) hash(h uint64) uint64 {
	for s := range f {
		h = mix(h^f[s].seq, uint64(f[s].size)<<32|uint64(f[s].sum))
	}
	return h
}

// encodedSize returns the size of an encoded byte string of n bytes.
func encodedSize(n int) int { return n + (bits.Len(uint(n)|1)+6)/7 }

// specBytes returns the size of the task's spec as it was submitted, with its stored fields.
func (e *entry) specBytes() int {
	n := len(e.spec)
	if f := e.stored; f != nil {
		n += encodedSize(int(f[slotInput].size)) + encodedSize(int(f[slotContext].size)) - 2*encodedSize(0)
	}
	return n
}

// storeField moves a large field to the payload store. It returns the part that stays in the entry: b or nil.
// b must never be modified. If the current command carries b in compressed form, that form is stored.
func (t *Tasks) storeField(e *entry, s slot, b []byte) []byte {
	ref := payloadRef{seq: t.journal.head.Seq}
	switch c := &t.carried[s]; {
	case c.block != nil && bytes.Equal(c.expanded, b): // both are empty for a Submit, which is not expanded
		ref.size, ref.sum, ref.compressed, b = c.size, c.sum, true, c.block
	case len(b) >= StoredPayloadBytes && t.journal.rules >= Format3:
		ref.size, ref.sum = uint32(len(b)), checksum(b)
	default:
		return b
	}
	t.payloads.put(e.id, s, &ref, b)
	e.stored = e.stored.with(s, ref)
	return nil
}

// dropField deletes a field's stored payload, if it has one.
func (t *Tasks) dropField(e *entry, s slot) {
	if ref := e.stored.ref(s); ref.size > 0 {
		t.payloads.delete(e.id, s, &ref)
		e.stored = e.stored.with(s, payloadRef{})
	}
}

// dropFields deletes all stored payloads of a task, and passes each to note.
func (t *Tasks) dropFields(e *entry, note func(TaskID, slot, *payloadRef)) {
	for s := slot(0); s < taskSlots && e.stored != nil; s++ {
		if ref := &e.stored[s]; ref.size > 0 {
			note(e.id, s, ref)
			t.dropField(e, s)
		}
	}
}

// setResult replaces the task's result. result must never be modified.
func (t *Tasks) setResult(e *entry, result []byte) {
	if e.stored != nil {
		t.dropField(e, slotResult)
	}
	if e.result = result; len(result) >= StoredPayloadBytes {
		e.result = t.storeField(e, slotResult, result)
	}
}

// storeSpecFields moves a large input and context out of the spec of an in-memory task.
func (t *Tasks) storeSpecFields(e *entry) {
	if len(e.spec) < StoredPayloadBytes && !t.carries {
		return
	}
	var v specView
	r := newReader(e.spec)
	v.read(&r)
	before := e.stored
	input, context := t.storeField(e, slotInput, v.input), t.storeField(e, slotContext, v.context)
	if e.stored == before {
		return
	}
	to := len(e.spec)
	for _, b := range [...][]byte{v.rollback, v.verify, v.approval, v.compliance} {
		to -= encodedSize(len(b))
	}
	from := to - encodedSize(len(v.input)) - encodedSize(len(v.context))
	spec := make([]byte, 0, from+encodedSize(len(input))+encodedSize(len(context))+len(e.spec)-to)
	spec = append(appendBytes(appendBytes(append(spec, e.spec[:from]...), input), context), e.spec[to:]...)
	t.slab.bytes += len(spec) - len(e.spec)
	e.spec = spec
}

// storeOpenTasks moves the large fields of the unfinished tasks to the payload store. It runs once,
// when the shard adopts format 3.
func (t *Tasks) storeOpenTasks() {
	for w := t.order.from(TaskID{}); ; w.next() {
		it, ok := w.peek()
		if !ok {
			return
		}
		if e := t.slab.at(it.place); e.state.Terminal() || max(len(e.spec), len(e.result)) < StoredPayloadBytes {
			continue
		}
		e := t.entryForUpdate(it.place)
		t.storeSpecFields(e)
		t.setResult(e, e.result)
		t.touch(it.place, e)
	}
}

// field returns a field of a task for Apply, given the part that is in the entry. It panics if the
// checkpoint cannot be read.
func (t *Tasks) field(e *entry, s slot, inline []byte) []byte {
	ref := e.stored.ref(s)
	if ref.size == 0 {
		return inline
	}
	stored := t.payloads.inMemory(e.id, s, &ref)
	if stored == nil {
		var err error
		if stored, err = ref.fetch(t.cold, e.id, s); err != nil {
			panic(fmt.Sprintf("ledger: shard %d task %s: reading a payload: %v", t.shard, e.id, err))
		}
	}
	// A block with the right checksum that does not decode was logged in that form. It is the same on
	// every replica, so it must not stop them.
	b, _ := ref.expand(stored)
	return b
}

func (t *Tasks) resultOf(e *entry) []byte { return t.field(e, slotResult, e.result) }

// echoed is like field, but omits a stored payload that is too large for a hook's context.
func (t *Tasks) echoed(e *entry, s slot, inline []byte) []byte {
	if e.stored.ref(s).size > maxEchoBytes {
		return nil
	}
	return t.field(e, s, inline)
}

// Payloads is a set of the task fields that can be in the payload store.
type Payloads uint8

// The fields.
const (
	PayloadInput Payloads = 1 << iota
	PayloadContext
	PayloadResult
	AllPayloads = PayloadInput | PayloadContext | PayloadResult
)

// unloadedFields lists the fields of a [Task] that must still be read or decompressed.
type unloadedFields struct {
	cold   Cold
	refs   storedFields
	stored [taskSlots][]byte // nil: in the checkpoint
}

func (t *Task) field(s slot) *[]byte {
	return [taskSlots]*[]byte{&t.Spec.Input, &t.Spec.Context, &t.Result}[s]
}

// attachFields fills in the stored fields that need neither I/O nor decompression, and leaves the others
// to [Task.Load].
func (t *Tasks) attachFields(task *Task, f *storedFields, want Payloads) {
	if f == nil {
		return
	}
	for s := range taskSlots {
		if f[s].size == 0 || want&(1<<s) == 0 {
			continue
		}
		stored := t.payloads.inMemory(task.ID, s, &f[s])
		if stored != nil && !f[s].compressed {
			*task.field(s) = stored
			continue
		}
		if task.unloaded == nil {
			task.unloaded = &unloadedFields{cold: t.cold}
		}
		task.unloaded.refs[s], task.unloaded.stored[s] = f[s], stored
	}
}

// Loaded reports whether the task has all of its payloads. See [Tasks.Peek].
func (t *Task) Loaded() bool { return t.unloaded == nil }

// Load reads and decompresses the given fields of a task from [Tasks.Peek]. It does not access the
// shard's state, so it needs no lock and may run concurrently with Apply. The error wraps
// [ErrPayloadGone] if the task has changed since.
func (t *Task) Load(want Payloads) error {
	if t.unloaded == nil {
		return nil
	}
	u := *t.unloaded // copies of the task share the original
	for s := range taskSlots {
		ref, b := &u.refs[s], u.stored[s]
		if ref.size == 0 || want&(1<<s) == 0 {
			continue
		}
		var err error
		if b == nil {
			b, err = ref.fetch(u.cold, t.ID, s)
		}
		if err == nil {
			b, err = ref.expand(b)
		}
		if err != nil {
			return fmt.Errorf("ledger: task %s: reading a payload: %w", t.ID, err)
		}
		*t.field(s), *ref, u.stored[s] = b, payloadRef{}, nil
	}
	if t.unloaded = nil; u.refs != (storedFields{}) {
		t.unloaded = new(u)
	}
	return nil
}
