package task

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math/bits"
	"slices"

	"github.com/klauspost/compress/s2"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// The payload store keeps large byte strings out of memory and out of their owners' rows. A payload
// is written to one checkpoint and never rewritten. Its owner stores a payloadRef, and must delete
// the payload when it drops that reference. The store exists since format 3.
//
//	'z' ^seq u64, owner ID, slot u32   the payload, possibly as an s2 block
//
// seq is the number of audit records at the time of the write. Each checkpoint's payloads therefore
// sort after every other kind of row and before all older payloads. Its tables overlap no older
// payload, so compaction has no reason to rewrite them.
const (
	prefixPayload  = 'z'
	payloadKeySize = 1 + 8 + 16 + 4
)

// slot distinguishes the payloads of one owner. The values are stored and must not change.
type slot uint32

type payloadKey [payloadKeySize]byte

// payloadRef locates and describes a stored payload. The zero value refers to nothing.
type payloadRef struct {
	seq        uint64
	size       uint32 // uncompressed length
	sum        uint32 // CRC-32C of the stored bytes
	compressed bool
}

// ErrPayloadGone means that a payload is not in the state checkpoint. Its task was erased, evicted or
// retried after it was read, so the caller should read the task again. If the task still refers to the payload, its only
// copy was damaged.
var ErrPayloadGone = errors.New("the payload was deleted or replaced")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func checksum(b []byte) uint32 { return crc32.Checksum(b, castagnoli) }

func (p *payloadRef) key(owner shard.TaskID, s slot) (k payloadKey) {
	k[0] = prefixPayload
	binary.BigEndian.PutUint64(k[1:], ^p.seq)
	copy(k[9:], owner[:])
	binary.BigEndian.PutUint32(k[25:], uint32(s))
	return k
}

// append writes the size and, unless that is 0, seq, the checksum and the compression flag.
func (p *payloadRef) append(dst []byte) []byte {
	if dst = wire.AppendUint(dst, uint64(p.size)); p.size == 0 {
		return dst
	}
	return wire.AppendBool(wire.AppendUint(wire.AppendUint(dst, p.seq), uint64(p.sum)), p.compressed)
}

// payloadRefBytes is an upper bound on the size of an encoded payloadRef.
const payloadRefBytes = 5 + 10 + 5 + 1

func (p *payloadRef) read(r *wire.Reader) {
	if *p = (payloadRef{size: r.Uint32()}); p.size > shard.MaxCommandBytes {
		r.Fail("payload too large")
	} else if p.size > 0 {
		p.seq, p.sum, p.compressed = r.Uint(), r.Uint32(), r.Bool()
	}
}

// fetch reads the stored bytes from the checkpoint. It needs no lock.
func (p *payloadRef) fetch(cold shard.Cold, owner shard.TaskID, s slot) ([]byte, error) {
	key := p.key(owner, s)
	stored, found, err := cold.Get(key[:])
	switch {
	case err != nil && !errors.As(err, new(interface{ Irreparable() })): // another replica may be able to read it
		return nil, err
	case !found || checksum(stored) != p.sum:
		return nil, ErrPayloadGone
	}
	return stored, nil
}

// expand returns the payload, given its stored bytes. It allocates at most p.size bytes.
func (p *payloadRef) expand(stored []byte) ([]byte, error) {
	if !p.compressed {
		return stored, nil
	}
	if n, err := s2.DecodedLen(stored); err != nil || n != int(p.size) {
		return nil, fmt.Errorf("compressed payload does not have %d bytes: %w", p.size, wire.ErrMalformed)
	}
	b, err := s2.Decode(nil, stored)
	if err != nil {
		return nil, fmt.Errorf("compressed payload: %v: %w", err, wire.ErrMalformed)
	}
	return b, nil
}

// payloadStore holds the payloads and deletions that the checkpoint may not have yet.
type payloadStore struct {
	open   payloadBatch   // changes since the last Freeze
	frozen []payloadBatch // changes of the Freezes since the last Thaw, oldest first
	listed int            // number of frozen batches whose rows were returned
	bytes  int            // total size of the payloads in all batches

	// These fields are local hints for the storage engine, not replicated state.
	purged       []shard.KeyRange // see Tasks.Purgeable
	evicted      shard.KeyRange   // covers the payloads evicted since Tasks.Reclaimable last returned it
	evictedBytes int
	freedBytes   int64 // see Unsaved
}

// reclaimBytes is the size of evicted payloads that justifies a compaction.
const reclaimBytes = 16 << 20

// payloadBatch holds the changes for one checkpoint.
type payloadBatch struct {
	index map[payloadKey]int32 // position in rows
	rows  []payloadRow
}

type payloadRow struct {
	key    payloadKey
	stored []byte // nil: deleted
}

// put adds a payload. stored must never be modified.
func (p *payloadStore) put(owner shard.TaskID, s slot, ref *payloadRef, stored []byte) {
	p.set(ref.key(owner, s), stored)
}

// delete removes a payload. The next checkpoint deletes its row.
func (p *payloadStore) delete(owner shard.TaskID, s slot, ref *payloadRef) {
	p.set(ref.key(owner, s), nil)
}

// noteErased counts an erased or trimmed payload. A purge, or the reclaiming of a full disk, removes it from the files.
func (p *payloadStore) noteErased(_ shard.TaskID, _ slot, ref *payloadRef) {
	p.freedBytes += int64(ref.size)
}

// noteEvicted asks for a deleted payload to be removed from the disk together with its neighbors.
func (p *payloadStore) noteEvicted(owner shard.TaskID, s slot, ref *payloadRef) {
	key, r := ref.key(owner, s), &p.evicted
	if r.First == nil || bytes.Compare(key[:], r.First) < 0 {
		r.First = key[:]
	}
	if bytes.Compare(key[:], r.Last) > 0 {
		r.Last = key[:]
	}
	p.evictedBytes += int(ref.size)
	p.freedBytes += int64(ref.size)
}

// Reclaimable returns the key range of the evicted payloads, if they are worth compacting once the checkpoint
// that was just begun is written. It returns each range once, and requires exclusive access.
func (t *Tasks) Reclaimable() []shard.KeyRange {
	p := &t.store.payloads
	if p.evictedBytes < cmp.Or(t.low.reclaimBytes, reclaimBytes) {
		return nil
	}
	ranges := []shard.KeyRange{p.evicted}
	p.evicted, p.evictedBytes = shard.KeyRange{}, 0
	return ranges
}

func (p *payloadStore) notePurged(first, last []byte) {
	p.purged = append(p.purged, shard.KeyRange{first, last})
}

// Purgeable returns the key ranges whose older versions may hold erased text, once the checkpoint that was
// just begun is written. It returns each range once, and requires exclusive access.
func (t *Tasks) Purgeable() []shard.KeyRange {
	ranges := t.store.payloads.purged
	t.store.payloads.purged = nil
	return ranges
}

func (p *payloadStore) set(key payloadKey, stored []byte) {
	b := &p.open
	p.bytes += len(stored)
	if i, ok := b.index[key]; ok {
		p.bytes -= len(b.rows[i].stored)
		b.rows[i].stored = stored
		return
	}
	if b.index == nil {
		b.index = map[payloadKey]int32{}
	}
	b.index[key], b.rows = int32(len(b.rows)), append(b.rows, payloadRow{key, stored})
}

// inMemory returns a payload's stored bytes, or nil if they must be fetched from the checkpoint.
func (p *payloadStore) inMemory(owner shard.TaskID, s slot, ref *payloadRef) []byte {
	stored, _ := p.lookup(ref.key(owner, s))
	return stored
}

// lookup returns a row that the checkpoint may not have yet. If known is true, nil means that the row was deleted.
func (p *payloadStore) lookup(key payloadKey) (stored []byte, known bool) {
	if i, ok := p.open.index[key]; ok {
		return p.open.rows[i].stored, true
	}
	for _, b := range slices.Backward(p.frozen) {
		if i, ok := b.index[key]; ok {
			return b.rows[i].stored, true
		}
	}
	return nil, false
}

// freeze assigns the open batch to the checkpoint that is starting.
func (p *payloadStore) freeze() {
	p.freedBytes = 0
	if len(p.open.rows) > 0 {
		p.frozen, p.open = append(p.frozen, p.open), payloadBatch{}
	}
}

// appendRows adds the frozen changes that it has not returned before. It copies puts instead of
// extending it, because a reused buffer would keep the payloads alive.
func (p *payloadStore) appendRows(puts []shard.KV, deletes [][]byte) ([]shard.KV, [][]byte) {
	for ; p.listed < len(p.frozen); p.listed++ {
		rows := p.frozen[p.listed].rows
		puts = append(make([]shard.KV, 0, len(puts)+len(rows)), puts...)
		for i := range rows {
			if r := &rows[i]; r.stored == nil {
				deletes = append(deletes, r.key[:])
			} else {
				puts = append(puts, shard.KV{r.key[:], r.stored})
			}
		}
	}
	return puts, deletes
}

// thaw releases the frozen payloads, which are now readable from the checkpoint.
func (p *payloadStore) thaw() {
	for _, b := range p.frozen {
		for i := range b.rows {
			p.bytes -= len(b.rows[i].stored)
		}
	}
	p.frozen, p.listed = nil, 0
}

// UnwrittenPayloadBytes returns the size of the payloads that stay in memory until a checkpoint has
// written them. [Tasks.InMemory] does not include them.
func (t *Tasks) UnwrittenPayloadBytes() int { return t.store.payloads.bytes }

// StoredPayloadBytes is the size from which a task's input, context or result is kept in the payload
// store instead of the task's row. It is part of format 3.
const StoredPayloadBytes = 2 << 10

func (t *Tasks) storedFieldBytes() int { return cmp.Or(t.low.storedPayloadBytes, StoredPayloadBytes) }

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

func readStoredFields(r *wire.Reader) *storedFields {
	f := new(storedFields)
	for s := range f {
		f[s].read(r)
	}
	if *f == (storedFields{}) {
		r.Fail("no stored payload")
	}
	return f
}

func (f *storedFields) hash(h uint64) uint64 {
	for s := range f {
		h = wire.Mix(h^f[s].seq, uint64(f[s].size)<<32|uint64(f[s].sum))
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
	ref := payloadRef{seq: t.journal.Head.Seq}
	switch c := &t.carried[s]; {
	case c.block != nil && bytes.Equal(c.expanded, b): // both are empty for a Submit, which is not expanded
		ref.size, ref.sum, ref.compressed, b = c.size, c.sum, true, c.block
	case len(b) >= t.storedFieldBytes() && t.journal.Rules >= shard.Format3:
		ref.size, ref.sum = uint32(len(b)), checksum(b)
	default:
		return b
	}
	t.store.payloads.put(e.id, s, &ref, b)
	e.stored = e.stored.with(s, ref)
	return nil
}

// dropField deletes a field's stored payload, if it has one.
func (t *Tasks) dropField(e *entry, s slot) {
	if ref := e.stored.ref(s); ref.size > 0 {
		t.store.payloads.delete(e.id, s, &ref)
		e.stored = e.stored.with(s, payloadRef{})
	}
}

// dropFields deletes all stored payloads of a task, and passes each to note.
func (t *Tasks) dropFields(e *entry, note func(shard.TaskID, slot, *payloadRef)) {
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
	e.result = result
	e.patch = t.patch.of(e.id)
	if len(result) >= t.storedFieldBytes() {
		e.result = t.storeField(e, slotResult, result)
	}
}

// storeSpecFields moves a large input and context out of the spec of an in-memory task.
func (t *Tasks) storeSpecFields(e *entry) {
	if len(e.spec) < t.storedFieldBytes() && !t.carries {
		return
	}
	var v specView
	r := wire.NewReader(e.spec)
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
	spec = append(wire.AppendBytes(wire.AppendBytes(append(spec, e.spec[:from]...), input), context), e.spec[to:]...)
	t.slab.setSpec(e, spec)
}

// storeOpenTasks moves the large fields of the unfinished tasks to the payload store. It runs once,
// when the shard adopts format 3.
func (t *Tasks) storeOpenTasks() {
	t.pageInAll(func(*stub) bool { return true })
	for w := t.order.from(shard.TaskID{}); ; w.next() {
		it, ok := w.peek()
		if !ok {
			return
		}
		if e := t.slab.at(it.place); e.state.Terminal() || max(len(e.spec), len(e.result)) < t.storedFieldBytes() {
			continue
		}
		e := t.entryForUpdate(it.place)
		t.storeSpecFields(e)
		t.setResult(e, e.result)
		t.touch(it.place, e)
	}
}

// field returns a field of a task for Apply, given the part that is in the entry. It panics if the
// checkpoint cannot be read, and returns nil for a payload that no replica has.
func (t *Tasks) field(e *entry, s slot, inline []byte) []byte {
	b, err := t.readField(e, s, inline)
	if err != nil {
		panic(fmt.Sprintf("ledger: shard %d task %s: reading a payload: %v", t.shard, e.id, err))
	}
	return b
}

// readField is field for a reader.
func (t *Tasks) readField(e *entry, s slot, inline []byte) ([]byte, error) {
	ref := e.stored.ref(s)
	if ref.size == 0 {
		return inline, nil
	}
	stored := t.store.payloads.inMemory(e.id, s, &ref)
	if stored == nil {
		var err error
		stored, err = ref.fetch(t.cold, e.id, s)
		if errors.Is(err, ErrPayloadGone) {
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
	}
	// A block with the right checksum that does not decode was logged in that form. It is the same on
	// every replica, so it must not stop them.
	b, _ := ref.expand(stored)
	return b, nil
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
	cold   shard.Cold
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
		stored := t.store.payloads.inMemory(task.ID, s, &f[s])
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

// stepPayload locates a value or a file part in the payload store.
type stepPayload struct {
	ref  payloadRef
	slot slot
}

func (p *stepPayload) append(dst []byte) []byte {
	return wire.AppendUint(p.ref.append(dst), uint64(p.slot))
}

func (p *stepPayload) read(r *wire.Reader) {
	p.ref.read(r)
	p.slot = slot(r.Uint32())
}
