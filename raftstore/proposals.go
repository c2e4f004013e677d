package raftstore

import (
	"encoding/binary"
	"errors"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// proposalQueue holds commands that are not proposed yet.
type proposalQueue struct {
	items                 []Proposal
	start                 int
	maxCommands, maxBytes int
	held                  bool                      // raft dropped a proposal; wait for a tick or a leader change
	left                  func(commands, bytes int) // called when commands leave the queue; may be nil
	packed                []byte                    // reusable entry buffer
}

func (q *proposalQueue) len() int { return len(q.items) - q.start }

// push appends proposals. It compacts the slice instead of growing it, because a queue that never
// empties would grow without bound. It compacts only when at least half of the slice is consumed,
// so the cost is amortized.
func (q *proposalQueue) push(ps []Proposal) {
	if q.start == len(q.items) {
		q.items, q.start = q.items[:0], 0
	} else if len(q.items)+len(ps) > cap(q.items) && q.start >= q.len() {
		n := copy(q.items, q.items[q.start:])
		clear(q.items[n:])
		q.items, q.start = q.items[:n], 0
	}
	q.items = append(q.items, ps...)
}

// next returns the number of commands in the next entry, and whether that entry is full.
func (q *proposalQueue) next() (n int, full bool) {
	bytes := 0
	for _, p := range q.items[q.start:] {
		bytes += len(p.Command)
		if n > 0 && bytes > q.maxBytes {
			return n, true
		}
		if n++; n == q.maxCommands {
			return n, true
		}
	}
	return n, bytes >= q.maxBytes
}

func (q *proposalQueue) head(n int) []Proposal { return q.items[q.start : q.start+n] }

// pack encodes the first n commands as an entry. The result is valid until the next call; raft
// copies it.
func (q *proposalQueue) pack(h entryHeader, n int) []byte {
	b := packEntry(q.packed, h, q.head(n))
	if q.packed = nil; cap(b) <= 2*q.maxBytes {
		q.packed = b
	}
	return b
}

func (q *proposalQueue) pop(n int) {
	bytes := 0
	for i := q.start; i < q.start+n; i++ {
		bytes += len(q.items[i].Command)
		q.items[i] = Proposal{}
	}
	q.start += n
	if q.left != nil {
		q.left(n, bytes)
	}
}

// refuseAll fails all queued proposals with err, which must mean that they were not applied.
func (q *proposalQueue) refuseAll(err error) {
	for q.len() > 0 {
		p := q.items[q.start]
		q.pop(1)
		p.answer(Result{Err: err})
	}
}

// pendingBatches holds the unresolved entries proposed by this process, in index order. failUnless
// preserves that order when the replica regains leadership. An entry is known to be lost once a
// different entry commits at its index.
type pendingBatches struct {
	batches     []*pendingBatch
	start       int
	unassigned  int // number of trailing batches without an index
	seq         uint64
	orphanTicks int
	applying    *pendingBatch // batch being applied
	free        []*pendingBatch
}

type pendingBatch struct {
	index, term, seq uint64
	proposals        []Proposal    // without the commands
	waiters          []func(error) // see awaitAll
}

func (p *pendingBatches) len() int { return len(p.batches) - p.start }

func (p *pendingBatches) nextSeq() uint64 {
	p.seq++
	return p.seq
}

func (p *pendingBatches) add(seq uint64, ps []Proposal) {
	var b *pendingBatch
	if n := len(p.free); n > 0 {
		b, p.free = p.free[n-1], p.free[:n-1]
	} else {
		b = new(pendingBatch)
	}
	*b = pendingBatch{seq: seq, proposals: append(b.proposals[:0], ps...)}
	for i := range b.proposals {
		b.proposals[i].Command = nil
	}
	if p.start == len(p.batches) {
		p.batches, p.start = p.batches[:0], 0
	}
	p.batches = append(p.batches, b)
	p.unassigned++
}

// assign records the log index of each new batch. Process calls Ready immediately after proposing,
// so entries contains every new batch.
func (p *pendingBatches) assign(entries []*pb.Entry, id, term uint64) {
	for i := 0; p.unassigned > 0 && i < len(entries); i++ {
		e := entries[i]
		b := p.batches[len(p.batches)-p.unassigned]
		data := e.GetData()
		if e.GetType() != pb.EntryNormal || e.GetTerm() != term || len(data) < entryHeaderBytes ||
			binary.LittleEndian.Uint64(data[9:]) != id || binary.LittleEndian.Uint64(data[17:]) != b.seq {
			continue
		}
		b.index, b.term = e.GetIndex(), e.GetTerm()
		p.unassigned--
		for j := range b.proposals {
			if b.proposals[j].Async {
				b.proposals[j].answer(Result{Index: b.index})
			}
		}
	}
	if p.unassigned > 0 {
		panic("a proposal accepted by raft is not among its entries")
	}
}

// take removes and returns the batch for the committed entry at index, if this replica proposed it.
// It fails the batches that the entry proves lost.
func (p *pendingBatches) take(index, term uint64, lost func() *NotLeaderError) (*pendingBatch, bool) {
	for p.len() > 0 {
		b := p.batches[p.start]
		if b.index > index || b.index == 0 {
			return nil, false
		}
		p.batches[p.start] = nil
		p.start++
		if b.index == index && b.term == term {
			p.applying = b
			return b, true
		}
		b.fail(lost())
	}
	return nil, false
}

// awaitAll calls done once the current batches are applied, possibly before returning, or once the last of them fails.
func (p *pendingBatches) awaitAll(done func(error)) {
	if p.len() == 0 {
		done(nil)
		return
	}
	last := p.batches[len(p.batches)-1]
	last.waiters = append(last.waiters, done)
}

func (p *pendingBatches) recycle(b *pendingBatch) {
	clear(b.proposals)
	p.applying = nil
	p.free = append(p.free, b)
}

func (p *pendingBatches) failUpTo(index uint64, err error) {
	for p.len() > 0 && p.batches[p.start].index <= index {
		b := p.batches[p.start]
		p.batches[p.start] = nil
		p.start++
		b.fail(err)
	}
}

// failUnless fails the batches that are no longer in the log. See failUnlogged.
func (p *pendingBatches) failUnless(logged func(index, term uint64) bool, err error) {
	kept := p.batches[:p.start]
	for _, b := range p.batches[p.start:] {
		if b.index == 0 || logged(b.index, b.term) {
			kept = append(kept, b)
			continue
		}
		b.fail(err)
	}
	clear(p.batches[len(kept):])
	p.batches = kept
}

func (p *pendingBatches) failAll(err error) {
	if b := p.applying; b != nil { // the machine panicked while applying it
		p.applying = nil
		b.fail(err)
	}
	p.failUpTo(^uint64(0), err)
	p.unassigned, p.orphanTicks = 0, 0
}

func (b *pendingBatch) fail(err error) {
	for _, p := range b.proposals {
		if !p.Async {
			p.answer(Result{Index: b.index, Err: err})
		}
	}
	b.wake(err)
}

func (b *pendingBatch) wake(err error) {
	for _, done := range b.waiters {
		done(err)
	}
	b.waiters = nil
}

func (b *pendingBatch) answer(index uint64, outcomes [][]byte) {
	if outcomes != nil && len(outcomes) != len(b.proposals) {
		panic("the machine must return one outcome per command")
	}
	for i, p := range b.proposals {
		if p.Async {
			continue
		}
		res := Result{Index: index}
		if outcomes != nil {
			res.Outcome = outcomes[i]
		}
		p.answer(res)
	}
	b.wake(nil)
}

// failUnlogged runs when this replica becomes leader. It fails earlier proposals that another
// leader overwrote in the local log. Their outcome is unknown, because a third replica may still
// commit them, and new proposals will reuse their indexes.
func (r *Replica) failUnlogged() {
	logged := func(index, term uint64) bool {
		at, err := r.cfg.Log.Term(index)
		return errors.Is(err, raft.ErrCompacted) || err == nil && at == term
	}
	r.pending.failUnless(logged, ErrUnknown)
	if c := r.change; c != nil && c.index != 0 && !logged(c.index, c.term) {
		r.endChange(c.index, ErrUnknown)
	}
}
