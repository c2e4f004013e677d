package task

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger/internal/journal"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Freeze returns the changes since the last Freeze: rows to write, keys to delete and the
// checkpoint metadata. All tasks remain in memory until Thaw.
func (t *Tasks) Freeze() (puts []shard.KV, deletes [][]byte, meta []byte) {
	meta = t.BeginFreeze()
	puts, deletes, _ = t.FreezeSome(len(t.frozen))
	return puts, deletes, meta
}

// BeginFreeze starts a checkpoint of the current state and returns its metadata. Its cost does not
// depend on the number of changed tasks. Call FreezeSome to get the rows.
func (t *Tasks) BeginFreeze() (meta []byte) {
	if t.encoded < len(t.frozen) {
		panic("ledger: invariant: Freeze started before the previous one finished")
	}
	t.freezeExtras()
	t.stubRows.freeze(&t.rows)
	t.countResidentRows()
	t.store.payloads.freeze()
	t.notes.cold = t.notes.last > 0
	if len(t.frozen) == 0 {
		t.frozen, t.dirty = t.dirty, t.frozen
	} else { // the previous Freeze was never thawed
		t.frozen, t.dirty = append(t.frozen, t.dirty...), t.dirty[:0]
	}
	t.freeze++
	t.generation++
	t.writing, t.cache.pagedIn = true, 0
	t.renewal.steps = renewalMinSteps + 4*len(t.frozen)/renewalStepRows
	return t.appendMeta(nil)
}

// FreezeSome encodes up to n more tasks of the current checkpoint and reports whether any remain.
// Apply may run between calls; it encodes a frozen task before changing it.
func (t *Tasks) FreezeSome(n int) (puts []shard.KV, deletes [][]byte, more bool) {
	return t.FreezeInto(new(Room), n)
}

// Room is a reusable buffer for FreezeInto. The zero value is ready to use.
type Room struct {
	arena []byte
	puts  []shard.KV
}

// FreezeInto is like FreezeSome but reuses the buffers in room. It overwrites the rows previously returned from
// that buffer.
func (t *Tasks) FreezeInto(room *Room, n int) (puts []shard.KV, deletes [][]byte, more bool) {
	from, to := t.encoded, min(t.encoded+n, len(t.frozen))
	size := 0
	for _, i := range t.frozen[from:to] {
		size += t.slab.at(i).rowSize() + rowKeysSize
	}
	if cap(room.arena) < size {
		room.arena = make([]byte, 0, size)
	}
	t.rows.arena = room.arena[:0]
	t.rows.puts = append(slices.Grow(room.puts[:0], len(t.rows.puts)+2*(to-from)), t.rows.puts...)
	for _, i := range t.frozen[from:to] {
		if e := t.slab.at(i); e.listed == t.freeze-1 {
			t.encode(e)
		}
	}
	t.encoded = to
	puts, deletes = t.rows.puts, t.rows.deletes
	room.puts, t.rows = puts, rows{}
	puts, deletes = t.store.payloads.appendRows(puts, deletes)
	return puts, deletes, to < len(t.frozen)
}

// rows holds encoded rows that FreezeSome has not returned yet.
type rows struct {
	puts    []shard.KV
	deletes [][]byte
	arena   []byte
}

func (w *rows) key(prefix byte, name *[16]byte) []byte {
	start := len(w.arena)
	w.arena = appendRowKey(w.arena, prefix, name)
	return w.arena[start:len(w.arena):len(w.arena)]
}

// encode writes a frozen task's rows.
func (t *Tasks) encode(e *entry) {
	w := &t.rows
	if e.evicted() {
		t.encodeGone(e)
		return
	}
	if need := e.rowSize() + rowKeysSize; cap(w.arena)-len(w.arena) < need {
		w.arena = make([]byte, 0, need)
	}
	id := (*[16]byte)(&e.id)
	here, there := entryFlags(flagOpenRow), entryFlags(flagEndedRow)
	prefix, other := byte(prefixOpen), byte(prefixEnded)
	if e.state.Terminal() {
		here, there, prefix, other = there, here, other, prefix
	} else if e.flags&flagPacked != 0 {
		e.spec, e.result = wire.Clone(e.spec), wire.Clone(e.result)
		e.flags &^= flagPacked
	}
	k := w.key(prefix, id)
	start := len(w.arena)
	w.arena = e.appendRow(w.arena)
	w.puts = append(w.puts, shard.KV{k, w.arena[start:len(w.arena):len(w.arena)]})
	if e.flags&there != 0 {
		w.deletes = append(w.deletes, w.key(other, id))
	}
	if e.flags&flagKeyRow == 0 && e.key != ([16]byte{}) {
		k := len(w.arena)
		w.arena = appendKeyKey(w.arena, e.era, &e.key)
		v := len(w.arena)
		w.arena = append(w.arena, e.id[:]...)
		w.puts = append(w.puts, shard.KV{w.arena[k:v:v], w.arena[v:len(w.arena):len(w.arena)]})
		t.eras.add(e.era, 1)
	}
	e.flags = e.flags&^there | here | flagKeyRow
	e.listed = 0
}

// entryForUpdate returns the entry at slab index i for modification, after encoding it if the current
// checkpoint still needs it. Commands must access in-memory entries only through this method.
func (t *Tasks) entryForUpdate(i uint32) *entry {
	e := t.slab.at(i)
	if t.encoded < len(t.frozen) && e.listed == t.freeze-1 {
		t.encode(e)
	}
	return e
}

// Thaw tells the ledger that the last Freeze is readable from Cold. The finished tasks in that
// checkpoint are dropped from memory, unless they have changed since. The waiting ones may be paged out.
func (t *Tasks) Thaw() {
	for t.ThawSome(len(t.frozen)) {
	}
}

// ThawSome is like Thaw but handles at most n tasks and reports whether any remain. Apply may run
// between calls.
func (t *Tasks) ThawSome(n int) (more bool) {
	if t.encoded < len(t.frozen) {
		panic("ledger: invariant: thawed before the Freeze finished")
	}
	to := min(t.thawed+n, len(t.frozen))
	for _, i := range t.frozen[t.thawed:to] {
		e := t.slab.at(i)
		if !e.state.Terminal() || e.listed != 0 || e.flags&flagUnused != 0 {
			t.noteCached(i, e)
			continue
		}
		t.oldIDs.add((*[16]byte)(&e.id))
		t.leftMillis = max(t.leftMillis, e.id.Millis())
		t.freeEntry(i, e)
	}
	t.order.sweep()
	t.writing = false
	t.shrinkCache()
	if t.thawed = to; to < len(t.frozen) {
		return true
	}
	t.frozen, t.encoded, t.thawed = t.frozen[:0], 0, 0
	t.thawTombstones()
	t.store.payloads.thaw()
	return t.buildStubRows() || t.renewFilters()
}

// Restore rebuilds the state from the checkpoint in Cold. meta is the metadata that Freeze returned
// for that checkpoint, or nil if there is no checkpoint.
func (t *Tasks) Restore(meta []byte) error {
	t.reset()
	if meta == nil {
		return nil
	}
	err := t.restore(meta, t.cacheLimit > 0)
	if err != nil && t.stubRows.expected != 0 { // only the task rows can prove that the checkpoint is damaged
		t.reset()
		err = t.restore(meta, false)
	}
	if err != nil {
		t.reset()
		return fmt.Errorf("ledger: shard %d: checkpoint: %w", t.shard, err)
	}
	return nil
}

func (t *Tasks) restore(meta []byte, useStubRows bool) error {
	if err := t.readMeta(meta); err != nil {
		return fmt.Errorf("meta: %w", err)
	}
	t.summaries = t.newSummaries(false)
	t.restoredMillis, t.leftMillis = t.coldMillis, t.coldMillis
	if err := t.loadLazyFloor(); err != nil {
		return err
	}
	if err := t.restoreUnfinished(useStubRows); err != nil {
		return err
	}
	if err := cmp.Or(t.restoreKeys(), t.loadLosses(), t.loadLostKeys(), t.loadFence(), t.loadPurgeFences(), t.loadNoteCount()); err != nil {
		return err
	}
	if !t.stored.known {
		t.countStored()
	}
	if !t.rowCounts.known {
		t.countColdRows()
	}
	if err := t.restoreExtras(); err != nil {
		return err
	}
	return t.pageInPinned()
}

// restoreUnfinished indexes the unfinished tasks, and checks their number against the metadata.
func (t *Tasks) restoreUnfinished(useStubRows bool) error {
	var open [shard.NumStates]uint64
	if !useStubRows || t.stubRows.expected == 0 {
		t.discardStubRows()
	} else if err := t.loadStubRows(&open); err != nil {
		return err
	}
	var w row
	err := t.scanGaps(func(key, value []byte) error {
		if err := checkRowKey(key); err != nil {
			return err
		}
		if err := t.decodeOpen(&w, shard.TaskID(key[1:]), value); err != nil {
			return err
		}
		open[w.e.state]++
		t.restoreOpen(&w)
		return nil
	})
	if err != nil {
		return err
	}
	for s, n := range open {
		if !shard.State(s).Terminal() && n != t.counts[s] {
			return fmt.Errorf("%d tasks are %s, but the metadata counts %d: %w", n, shard.State(s), t.counts[s], wire.ErrMalformed)
		}
	}
	return nil
}

func checkRowKey(key []byte) error {
	if len(key) != rowKeySize {
		return fmt.Errorf("key of %d bytes: %w", len(key), wire.ErrMalformed)
	}
	return nil
}

// Rows of a task shard's checkpoint:
//
//	'o' task ID            an unfinished task
//	'e' task ID            a finished task
//	'n' era u32, key hash  the task ID for an idempotency key
//	'k' key hash           the same, in the legacy layout (era 0)
//
// A version 1 task row holds: version u8, state u8, ending u8, has-key u8, key hash (if
// has-key is not 0), era (if has-key is 2), request hash (32 bytes), epoch, attempts, the
// times created, updated, completed, not-before, ready and deadline (signed numbers), agent
// and error (text), result and spec (byte strings). Version 2 appends the task's [Txn].
// Version 3, since format 3, is for a task with fields in the payload store. It appends the Txn, which
// may be empty, and one payloadRef each for the input, the context and the result.
// Version 4, also since format 3, is for a task with a stepSet. It appends the Txn, a flag for the three
// payloadRefs, those if the flag is set, and the stepSet.
// Since format 3, a row of any version ends with a [ResultVerdict] if its ending has the bit endingJudged.
// Since format 7, a storedCause follows if it has the bit endingCaused. Since format 8, it may have endingSessionGap
// and endingRemoteDependent, and an output patch follows if it has endingPatched.
// Since format 9, the state may have the bit stateFormat9.
const (
	prefixOpen   = 'o'
	prefixEnded  = 'e'
	prefixKey    = 'n'
	prefixOldKey = 'k'

	keyNone = 0 // values of the has-key byte
	keyOld  = 1
	keyEra  = 2

	rowVersionTxn    = 2 // followed by the transaction, a byte string
	rowVersionStored = 3 // then also by the references to stored fields
	rowVersionSteps  = 4 // then also by the step summary
	rowKeySize       = 1 + 16
	keyKeySize       = 1 + 4 + 16
	// rowFixedBytes is an upper bound on a row's size, excluding its text and byte strings: 4 + 16
	// + 5 + 32 + 10 + 5 + 6×10 + 4×5.
	rowFixedBytes = 152
)

func appendRowKey(dst []byte, prefix byte, name *[16]byte) []byte {
	return append(append(dst, prefix), name[:]...)
}

func appendKeyKey(dst []byte, era uint32, key *[16]byte) []byte {
	if era == 0 {
		return appendRowKey(dst, prefixOldKey, key)
	}
	return append(binary.BigEndian.AppendUint32(append(dst, prefixKey), era), key[:]...)
}

func openKey(id shard.TaskID) []byte { return appendRowKey(nil, prefixOpen, (*[16]byte)(&id)) }

func endedKey(id shard.TaskID) []byte     { return appendRowKey(nil, prefixEnded, (*[16]byte)(&id)) }
func prefixRange(p byte) ([]byte, []byte) { return []byte{p}, []byte{p + 1} }

func (e *entry) rowSize() int {
	n := rowFixedBytes + len(e.agent) + len(e.err) + len(e.result) + len(e.spec) + len(e.outputPatch())
	if e.stored != nil {
		n += 1 + len(e.stored)*payloadRefBytes
	}
	if e.steps != nil {
		n += e.steps.rowSize()
	}
	if e.verdict != nil {
		n += 3 + len(e.verdict.EvalSet)
	}
	if e.cause != 0 {
		n++
	}
	if x := e.x; x != nil {
		n += len(x.Saved.State) + len(x.Terms.Snapshot) + len(x.Terms.Verify.Input) + len(x.Terms.Rollback.Input) + 512
		for i := range x.Handoffs {
			n += len(x.Handoffs[i].Pack) + len(x.Handoffs[i].Reason) + 256
		}
	}
	return n
}

func (e *entry) appendRow(dst []byte) []byte {
	version := uint8(wire.RowVersion)
	switch {
	case e.steps != nil:
		version = rowVersionSteps
	case e.stored != nil:
		version = rowVersionStored
	case e.x != nil:
		version = rowVersionTxn
	}
	dst = append(dst, version, e.stateByte(), e.endingByte())
	switch {
	case e.key == [16]byte{}:
		dst = append(dst, keyNone)
	case e.era == 0:
		dst = append(append(dst, keyOld), e.key[:]...)
	default:
		dst = wire.AppendUint(append(append(dst, keyEra), e.key[:]...), uint64(e.era))
	}
	dst = append(dst, e.request[:]...)
	dst = wire.AppendUint(dst, e.epoch)
	dst = wire.AppendUint(dst, uint64(e.attempts))
	dst = wire.AppendInt(dst, e.created)
	dst = wire.AppendInt(dst, e.updated)
	dst = wire.AppendInt(dst, e.completed)
	dst = wire.AppendInt(dst, e.notBefore)
	dst = wire.AppendInt(dst, e.ready)
	dst = wire.AppendInt(dst, e.deadline)
	dst = wire.AppendString(dst, e.agent)
	dst = wire.AppendString(dst, e.err)
	dst = wire.AppendBytes(wire.AppendBytes(dst, e.result), e.spec)
	if e.x != nil {
		dst = wire.AppendBytes(dst, e.x.append(nil))
	} else if version > rowVersionTxn {
		dst = wire.AppendBytes(dst, nil)
	}
	if e.steps != nil {
		dst = wire.AppendBool(dst, e.stored != nil)
	}
	if e.stored != nil {
		dst = e.stored.append(dst)
	}
	if e.steps != nil {
		dst = e.steps.append(dst)
	}
	if e.verdict != nil {
		dst = e.verdict.append(dst)
	}
	if e.cause != 0 {
		dst = append(dst, uint8(e.cause))
	}
	if e.patch != nil {
		dst = wire.AppendString(dst, *e.patch)
	}
	return dst
}

// stateFormat9 is set in the state byte of the row of a task that has flagFormat9.
const stateFormat9 = 0x80

func (e *entry) stateByte() uint8 {
	if e.flags&flagFormat9 != 0 {
		return uint8(e.state) | stateFormat9
	}
	return uint8(e.state)
}

// endingByte returns the ending, with the bits that announce the row's optional fields and store its flags.
func (e *entry) endingByte() uint8 {
	b := uint8(e.ended)
	if e.verdict != nil {
		b |= endingJudged
	}
	if e.cause != 0 {
		b |= endingCaused
	}
	if e.patch != nil {
		b |= endingPatched
	}
	if e.flags&flagSessionGap != 0 {
		b |= endingSessionGap
	}
	if e.flags&flagRemoteDependent != 0 {
		b |= endingRemoteDependent
	}
	return b
}

// readEnding clears the bits that endingByte has added to e.ended, and reads the fields that they announce.
func (e *entry) readEnding(r *wire.Reader) {
	if e.ended&endingJudged != 0 {
		e.ended, e.verdict = e.ended&^endingJudged, new(ResultVerdict)
		e.verdict.read(r)
	}
	if e.ended&endingCaused != 0 {
		e.ended &^= endingCaused
		e.cause = readStoredCause(r)
	}
	if e.ended&endingPatched != 0 {
		e.ended &^= endingPatched
		e.patch = new(string(r.View()))
	}
	if e.ended&endingSessionGap != 0 {
		e.ended &^= endingSessionGap
		e.flags |= flagSessionGap
	}
	if e.ended&endingRemoteDependent != 0 {
		e.ended &^= endingRemoteDependent
		e.flags |= flagRemoteDependent
	}
}

// row is a decoded task row whose text fields alias the encoded bytes.
type row struct {
	e          entry
	agent, err []byte
	v          specView
}

func (w *row) decode(id shard.TaskID, b []byte) error {
	r := wire.NewReader(b)
	version := r.U8()
	if r.Err == nil && (version < wire.RowVersion || version > rowVersionSteps) {
		r.Fail(fmt.Sprintf("row version %d is not known", version))
	}
	e := &w.e
	*e = entry{id: id, state: shard.State(r.U8()), ended: ending(r.U8())}
	if e.state&stateFormat9 != 0 {
		e.state &^= stateFormat9
		e.flags |= flagFormat9
	}
	has := r.U8()
	if has != keyNone {
		if r.Fixed(e.key[:]); e.key == ([16]byte{}) {
			r.Fail("empty key")
		}
	}
	if has == keyEra {
		if e.era = r.Uint32(); e.era == 0 {
			r.Fail("era 0")
		}
	} else if has > keyEra {
		r.Fail("unknown key kind")
	}
	r.Fixed(e.request[:])
	e.epoch, e.attempts = r.Uint(), r.Uint32()
	e.created, e.updated, e.completed = r.Int(), r.Int(), r.Int()
	e.notBefore, e.ready, e.deadline = r.Int(), r.Int(), r.Int()
	w.agent, w.err, e.result = r.View(), r.View(), r.View()
	e.spec = r.View()
	var txn []byte
	if version >= rowVersionTxn {
		txn = r.View()
	}
	if version == rowVersionStored || version == rowVersionSteps && r.Bool() {
		e.stored = readStoredFields(&r)
	}
	if version == rowVersionSteps {
		e.steps = readStepSet(&r)
	}
	e.readEnding(&r)
	if e.state == 0 || e.state >= shard.State(shard.NumStates) || e.ended >= endingEnd {
		r.Fail("unknown task state")
	}
	err := r.End()
	if err == nil {
		s := wire.NewReader(e.spec)
		w.v.read(&s)
		err = s.End()
	}
	if err == nil && (version == rowVersionTxn || len(txn) > 0) {
		e.x, err = decodeTxn(txn)
	}
	if err != nil {
		return fmt.Errorf("row of task %s: %w", id, err)
	}
	e.leaseMs, e.priority, e.guarantee = w.v.lease, w.v.priority, w.v.guarantee
	return nil
}

// view returns the row's own entry, which aliases the encoded bytes and lacks the error.
func (w *row) view(n *names) *entry {
	e := &w.e
	e.class, e.agent = n.class(w.v.fleet, w.v.action, w.v.target), n.Intern(w.agent)
	e.flags = e.flags&storedFlags | flagKeyRow | w.v.related()
	return e
}

// entry converts the row to an in-memory entry that does not alias the encoded bytes.
func (w *row) entry(n *names) entry {
	e := *w.view(n)
	e.err, e.result, e.spec = string(w.err), wire.Clone(e.result), wire.Clone(e.spec)
	e.counted = e.storedBytes()
	e.summarized = e.status(e.err != "")
	if e.state.Terminal() {
		e.flags |= flagEndedRow
	} else {
		e.flags |= flagOpenRow
	}
	return e
}

// task converts the row to a Task that does not alias the encoded bytes. It omits the stored fields.
func (w *row) task() Task {
	e := w.e
	e.agent, e.err, e.result = string(w.agent), string(w.err), wire.Clone(e.result)
	return e.task(w.v.spec(false))
}

func (e *entry) task(s Spec) Task {
	s.DeadlineMillis = e.deadline
	return Task{ID: e.id, Spec: s, RequestHash: e.request, State: e.state, Epoch: e.epoch, Attempts: e.attempts, Agent: e.agent,
		Result: e.result, OutputPatch: e.outputPatch(), Error: e.err, CreatedMillis: e.created, UpdatedMillis: e.updated, CompletedMillis: e.completed,
		NotBeforeMillis: e.notBefore, ReadyMillis: e.ready, Txn: e.x.copy(), Steps: e.steps.summary(), Erased: e.ended == endErased, Verdict: e.verdict,
		Pruned: e.ended == endPruned || e.trimmed() != nil, Trimmed: e.trimmed(), InBackoff: e.inBackoff(),
		Cause: e.currentCause().String(), SpentLimit: e.spentLimit(), SessionGap: e.flags&flagSessionGap != 0,
		RemoteDependent: e.flags&flagRemoteDependent != 0}
}

// appendMeta appends a task shard's checkpoint metadata: versions (see ledger/shard/format.go), shard, ledger
// time, record count, chain hash (32 bytes), number of states, task count per state, endedSum (8
// bytes), coldMillis, the promises, the rowCounts and the totals of storedIndex. If there are stub rows, their checksum
// follows the totals. Without the totals, Restore must read every task row anyway.
func (t *Tasks) appendMeta(dst []byte) []byte {
	dst = wire.AppendUint(t.journal.AppendMetaVersion(dst), uint64(t.shard))
	dst = wire.AppendInt(dst, t.now)
	dst = wire.AppendUint(dst, t.journal.Head.Seq)
	dst = append(dst, t.journal.Head.Hash[:]...)
	dst = wire.AppendUint(dst, uint64(len(t.counts)))
	for _, c := range t.counts {
		dst = wire.AppendUint(dst, c)
	}
	dst = binary.BigEndian.AppendUint64(dst, t.endedSum)
	dst = t.appendPromises(wire.AppendInt(dst, t.coldMillis))
	dst = t.appendRowCounts(dst)
	withTotals := t.appendStored(dst)
	if len(withTotals) == len(dst) || t.stubRows.checksum == 0 {
		return withTotals
	}
	return wire.AppendUint(withTotals, t.stubRows.checksum)
}

func (t *Tasks) readMeta(meta []byte) error {
	r := wire.NewReader(meta)
	formats := journal.ReadMetaVersion(&r)
	if s := r.Uint(); r.Err == nil && s != uint64(t.shard) {
		r.Fail(fmt.Sprintf("it belongs to shard %d", s))
	}
	var h shard.Head
	var sum [8]byte
	t.now, h.Seq = r.Int(), r.Uint()
	r.Fixed(h.Hash[:])
	if n := r.Count(1); n > len(t.counts) {
		r.Fail("it has task states from a later version")
	} else {
		for i := range n {
			t.counts[i] = r.Uint()
		}
	}
	r.Fixed(sum[:])
	t.endedSum, t.coldMillis = binary.BigEndian.Uint64(sum[:]), r.Int()
	t.journal.Restore(formats, h)
	t.readPromises(&r)
	t.readRowCounts(&r)
	t.readStored(&r)
	if t.journal.Rules >= shard.Format7 && len(r.Rest()) > 0 {
		t.stubRows.expected = r.Uint()
		if t.stubRows.expected == 0 {
			r.Fail("empty checksum of stub rows")
		}
	}
	return r.End()
}

// eraRecordsBits sets the length of an era to 2²¹ audit records. Each idempotency key row is
// prefixed with the era, numbered from 1, in which its task was created. Keys are hashes, so
// without the prefix each checkpoint would touch the whole key range. With it, compaction merges
// new keys with at most a million others. A lookup that passes the Bloom filter tries each era in
// turn.
var eraRecordsBits = 21 // smaller in tests

// rowKeysSize is the size of a task's row keys plus its idempotency key row.
const rowKeysSize = 2*rowKeySize + keyKeySize + len(shard.TaskID{})

// eras counts the key rows in each non-empty era, in ascending order. Era 0 holds legacy rows
// without an era prefix.
type eras []eraRows

type eraRows struct {
	era  uint32
	rows int64
}

func (s *eras) add(era uint32, rows int64) {
	i, ok := slices.BinarySearchFunc(*s, era, func(x eraRows, era uint32) int { return cmp.Compare(x.era, era) })
	if !ok {
		*s = slices.Insert(*s, i, eraRows{era: era})
	}
	if (*s)[i].rows += rows; (*s)[i].rows == 0 {
		*s = slices.Delete(*s, i, i+1)
	}
}

// keepKey indexes the idempotency key of a task that was added to memory.
func (t *Tasks) keepKey(i uint32, e *entry) {
	if e.key == ([16]byte{}) {
		return
	}
	t.byKey.add(i)
	if e.flags&flagKeyRow == 0 {
		t.keys.add(&e.key)
		t.renewal.noteKey(&e.key)
		e.era = 1 + uint32(t.journal.Head.Seq>>eraRecordsBits)
	}
}

// freezeGoneKey deletes the key row of an evicted task. If a new task has reused the key in the
// same era, that task's row overwrites the old one instead.
func (t *Tasks) freezeGoneKey(x extra) {
	t.eras.add(x.era, -1)
	if i := t.byKey.find(&x.name); i != 0 && t.slab.at(i).era == x.era {
		return
	}
	t.rows.deletes = append(t.rows.deletes, appendKeyKey(nil, x.era, &x.name))
}

// restoreKeys rebuilds the era counts and the key filter from the checkpoint.
func (t *Tasks) restoreKeys() error {
	var bad error
	scan := func(prefix byte, size int) error {
		from, to := prefixRange(prefix)
		err := t.cold.Scan(from, to, func(key, _ []byte) bool {
			if len(key) != size {
				bad = fmt.Errorf("key of %d bytes: %w", len(key), wire.ErrMalformed)
				return false
			}
			era := uint32(0)
			if prefix == prefixKey {
				era = binary.BigEndian.Uint32(key[1:])
			}
			if prefix != prefixTombstoneKey {
				t.eras.add(era, 1)
			}
			t.keys.add((*[16]byte)(key[size-16:]))
			return true
		})
		return cmp.Or(err, bad)
	}
	return cmp.Or(scan(prefixOldKey, rowKeySize), scan(prefixKey, keyKeySize), scan(prefixTombstoneKey, rowKeySize))
}
