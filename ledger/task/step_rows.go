package task

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// stepRows is the component that reads the rows of a task's steps, and reads and writes their index.
//
// It owns no memory, and needs only the [rowStore]. The caller passes the task's entry, so stepRows cannot find
// another task or change a task's state. Writing a step also marks its task as changed, so [Tasks.writeStep] is part of
// the core.
type stepRows struct {
	store *rowStore
}

// Steps have rows of their own, so that a change costs the same however many steps the task has, and a
// waiting task keeps only its open steps in memory. The rows are written through the payload store's
// batches, whose keys have a fixed size.
//
//	'A' task ID, Step.Seq u32, 8 zeros  a step; see Step.appendRow
//	'B' task ID, 12 bytes of a hash     an index entry: one number
//	'C' 28 zeros                        when the latest loss of history ended, then each Loss
//	'F' 28 bytes of a hash              the bytes that a fleet's steps take; see prefixStepBytes
const (
	prefixStep      = 'A'
	prefixStepIndex = 'B'
	prefixRestored  = 'C'
)

// The kinds of index entries. The kind is hashed with the name.
const (
	indexName       = 'n' // a step's name → its Seq
	indexSignalKey  = 'k' // a signal's name and idempotency key → the Seq of its step
	indexSignals    = 's' // a signal's name → n, such that name#1 to name#n are finished
	indexReadSignal = 'r' // like indexSignalKey, for a deleted step → an odd checksum of its value
	indexSignalRing = 'R' // a place in the ring of rememberSignal → the key of an indexReadSignal entry
)

func stepKey(id shard.TaskID, seq uint32) (k payloadKey) {
	k[0] = prefixStep
	copy(k[1:], id[:])
	binary.BigEndian.PutUint32(k[17:], seq)
	return k
}

func indexKey(id shard.TaskID, kind byte, name string) (k payloadKey) {
	var buf [128]byte
	h := sha256.Sum256(append(append(buf[:0], kind), name...))
	k[0] = prefixStepIndex
	copy(k[1:], id[:])
	copy(k[17:], h[:])
	return k
}

// at returns the step whose latest change has the given number, or nil.
func (sr *stepRows) at(e *entry, seq uint32) (*Step, error) {
	b, err := sr.store.get(stepKey(e.id, seq))
	if b == nil || err != nil {
		return nil, err
	}
	s, err := decodeStep(seq, b)
	if o := e.steps.findOpen(seq); o != nil && err == nil {
		s.DueMillis, s.Awaited = o.due, o.awaited
	}
	return s, err
}

// readIndex returns the number in an index entry, or 0.
func (sr *stepRows) readIndex(e *entry, kind byte, name string) (uint32, error) {
	if !e.hasSteps() {
		return 0, nil
	}
	key := indexKey(e.id, kind, name)
	if f := &e.steps.filter; f[0]>>(key[17]%64)&1 == 0 || f[1]>>(key[18]%64)&1 == 0 {
		return 0, nil
	}
	b, err := sr.store.get(key)
	if b == nil || err != nil {
		return 0, err
	}
	r := wire.NewReader(b)
	n := r.Uint32()
	return n, r.End()
}

func (sr *stepRows) writeIndex(e *entry, kind byte, name string, n uint32) {
	key := indexKey(e.id, kind, name)
	e.steps.filter[0] |= 1 << (key[17] % 64)
	e.steps.filter[1] |= 1 << (key[18] % 64)
	sr.store.put(key, wire.AppendUint(nil, uint64(n)))
}

// byIndex returns the step that an index entry refers to, or nil.
func (sr *stepRows) byIndex(e *entry, kind byte, name string) (*Step, error) {
	seq, err := sr.readIndex(e, kind, name)
	if seq == 0 || err != nil {
		return nil, err
	}
	s, err := sr.at(e, seq)
	if s == nil && err == nil {
		err = fmt.Errorf("the index refers to missing step %d: %w", seq, wire.ErrMalformed)
	}
	return s, err
}

// named returns a task's step for Apply, or nil.
func (sr *stepRows) named(e *entry, name string) *Step {
	return mustRead(sr.byIndex(e, indexName, name))
}

// each calls fn for the steps that a task has now, in the order of their Seq. fn may change or delete its step.
func (sr *stepRows) each(e *entry, fn func(*Step)) {
	if e.steps == nil {
		return
	}
	for seq, last := e.steps.past().base, e.steps.seq; seq < last; seq++ {
		if s := mustRead(sr.at(e, seq+1)); s != nil {
			fn(s)
		}
	}
}

// all returns a task's steps by Seq, including the hidden ones.
func (sr *stepRows) all(e *entry) (steps []*Step, err error) {
	for seq, last := e.steps.past().base, e.steps.summary().Seq; seq < last; seq++ {
		s, err := sr.at(e, seq+1)
		if err != nil {
			return nil, err
		}
		if s != nil {
			steps = append(steps, s)
		}
	}
	return steps, nil
}

func (sr *stepRows) visible(e *entry) ([]*Step, error) {
	steps, err := sr.all(e)
	return slices.DeleteFunc(steps, (*Step).hidden), err
}

func (sr *stepRows) attach(id shard.TaskID, s *Step) {
	if s.stored.ref.size == 0 && len(s.parts) == 0 {
		return
	}
	s.source = &stepSource{cold: sr.store.cold, task: id, inMemory: map[slot][]byte{}}
	for _, p := range append(s.parts[:len(s.parts):len(s.parts)], s.stored) {
		if b := sr.store.payloads.inMemory(id, p.slot, &p.ref); b != nil {
			s.source.inMemory[p.slot] = b
		}
	}
}

// value returns a step's value, or nil if it is damaged.
func (sr *stepRows) value(e *entry, s *Step) []byte {
	loaded := *s
	sr.attach(e.id, &loaded)
	err := loaded.Load()
	if errors.Is(err, ErrPayloadGone) {
		return nil
	}
	return mustRead(loaded.Value, err)
}
