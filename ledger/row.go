package ledger

import (
	"encoding/binary"
	"fmt"
)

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

func endedKey(id TaskID) []byte           { return appendRowKey(nil, prefixEnded, (*[16]byte)(&id)) }
func prefixRange(p byte) ([]byte, []byte) { return []byte{p}, []byte{p + 1} }

func (e *entry) rowSize() int {
	n := rowFixedBytes + len(e.agent) + len(e.err) + len(e.result) + len(e.spec)
	if e.stored != nil {
		n += 1 + len(e.stored)*payloadRefBytes
	}
	if e.steps != nil {
		n += e.steps.rowSize()
	}
	if e.verdict != nil {
		n += 3 + len(e.verdict.EvalSet)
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
	version := uint8(rowVersion)
	switch {
	case e.steps != nil:
		version = rowVersionSteps
	case e.stored != nil:
		version = rowVersionStored
	case e.x != nil:
		version = rowVersionTxn
	}
	dst = append(dst, version, uint8(e.state), uint8(e.ended))
	if e.verdict != nil {
		dst[len(dst)-1] |= endingJudged
	}
	switch {
	case e.key == [16]byte{}:
		dst = append(dst, keyNone)
	case e.era == 0:
		dst = append(append(dst, keyOld), e.key[:]...)
	default:
		dst = appendUint(append(append(dst, keyEra), e.key[:]...), uint64(e.era))
	}
	dst = append(dst, e.request[:]...)
	dst = appendUint(dst, e.epoch)
	dst = appendUint(dst, uint64(e.attempts))
	dst = appendInt(dst, e.created)
	dst = appendInt(dst, e.updated)
	dst = appendInt(dst, e.completed)
	dst = appendInt(dst, e.notBefore)
	dst = appendInt(dst, e.ready)
	dst = appendInt(dst, e.deadline)
	dst = appendString(dst, e.agent)
	dst = appendString(dst, e.err)
	dst = appendBytes(appendBytes(dst, e.result), e.spec)
	if e.x != nil {
		dst = appendBytes(dst, e.x.append(nil))
	} else if version > rowVersionTxn {
		dst = appendBytes(dst, nil)
	}
	if e.steps != nil {
		dst = appendBool(dst, e.stored != nil)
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
	return dst
}

// row is a decoded task row whose text fields alias the encoded bytes.
type row struct {
	e          entry
	agent, err []byte
	v          specView
}

func (w *row) decode(id TaskID, b []byte) error {
	r := newReader(b)
	version := r.u8()
	if r.err == nil && (version < rowVersion || version > rowVersionSteps) {
		r.fail(fmt.Sprintf("row version %d is not known", version))
	}
	e := &w.e
	*e = entry{id: id, state: State(r.u8()), ended: ending(r.u8())}
	has := r.u8()
	if has != keyNone {
		if r.fixed(e.key[:]); e.key == ([16]byte{}) {
			r.fail("empty key")
		}
	}
	if has == keyEra {
		if e.era = r.uint32(); e.era == 0 {
			r.fail("era 0")
		}
	} else if has > keyEra {
		r.fail("unknown key kind")
	}
	r.fixed(e.request[:])
	e.epoch, e.attempts = r.uint(), r.uint32()
	e.created, e.updated, e.completed = r.int(), r.int(), r.int()
	e.notBefore, e.ready, e.deadline = r.int(), r.int(), r.int()
	w.agent, w.err, e.result = r.view(), r.view(), r.view()
	e.spec = r.view()
	var txn []byte
	if version >= rowVersionTxn {
		txn = r.view()
	}
	if version == rowVersionStored || version == rowVersionSteps && r.bool() {
		e.stored = readStoredFields(&r)
	}
	if version == rowVersionSteps {
		e.steps = readStepSet(&r)
	}
	if e.ended&endingJudged != 0 {
		e.ended, e.verdict = e.ended&^endingJudged, new(ResultVerdict)
		e.verdict.read(&r)
	}
	if e.state == 0 || e.state >= stateEnd || e.ended >= endingEnd {
		r.fail("unknown task state")
	}
	err := r.end()
	if err == nil {
		s := newReader(e.spec)
		w.v.read(&s)
		err = s.end()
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

// entry converts the row to an in-memory entry that does not alias the encoded bytes.
func (w *row) entry(n *names) entry {
	e := w.e
	e.class = n.class(w.v.fleet, w.v.action, w.v.target)
	e.agent, e.err = n.intern(w.agent), string(w.err)
	e.result, e.spec = clone(e.result), clone(e.spec)
	e.flags = flagKeyRow | w.v.related()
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
	e.agent, e.err, e.result = string(w.agent), string(w.err), clone(e.result)
	return e.task(w.v.spec(false))
}

func (e *entry) task(s Spec) Task {
	s.DeadlineMillis = e.deadline
	return Task{ID: e.id, Spec: s, RequestHash: e.request, State: e.state, Epoch: e.epoch, Attempts: e.attempts, Agent: e.agent,
		Result: e.result, Error: e.err, CreatedMillis: e.created, UpdatedMillis: e.updated, CompletedMillis: e.completed,
		NotBeforeMillis: e.notBefore, ReadyMillis: e.ready, Txn: e.x.copy(), Steps: e.steps.summary(), Erased: e.ended == endErased, Verdict: e.verdict}
}

// appendMeta appends a task shard's checkpoint metadata: versions (see format.go), shard, ledger
// time, record count, chain hash (32 bytes), number of states, task count per state, endedSum (8
// bytes) and coldMillis.
func (t *Tasks) appendMeta(dst []byte) []byte {
	dst = appendUint(t.journal.appendMetaVersion(dst), uint64(t.shard))
	dst = appendInt(dst, t.now)
	dst = appendUint(dst, t.journal.head.Seq)
	dst = append(dst, t.journal.head.Hash[:]...)
	dst = appendUint(dst, uint64(len(t.counts)))
	for _, c := range t.counts {
		dst = appendUint(dst, c)
	}
	dst = binary.BigEndian.AppendUint64(dst, t.endedSum)
	return appendInt(dst, t.coldMillis)
}

func (t *Tasks) readMeta(meta []byte) error {
	r := newReader(meta)
	formats := readMetaVersion(&r)
	if s := r.uint(); r.err == nil && s != uint64(t.shard) {
		r.fail(fmt.Sprintf("it belongs to shard %d", s))
	}
	var h Head
	var sum [8]byte
	t.now, h.Seq = r.int(), r.uint()
	r.fixed(h.Hash[:])
	if n := r.count(1); n > len(t.counts) {
		r.fail("it has task states from a later version")
	} else {
		for i := range n {
			t.counts[i] = r.uint()
		}
	}
	r.fixed(sum[:])
	t.endedSum, t.coldMillis = binary.BigEndian.Uint64(sum[:]), r.int()
	t.journal.restore(formats, h)
	return r.end()
}
