package raftstore

import (
	"cmp"
	"runtime"
	"slices"
	"sync"
)

// maxGroupRows limits a group, whose rows are all held in memory. 64 Ki rows of 256 B take 16 MiB.
const maxGroupRows = 64 << 10

// stateGroup writes the state checkpoints of a store's shards. Checkpoints that arrive during a
// write are batched into one ingest. With many shards, the number of checkpoint fsyncs delays the
// log more than their size does.
type stateGroup struct {
	write func(name string, writes []*stateWrite, pace *pacer) error
	turn  chan struct{} // capacity 1: held by the current writer
	pace  *pacer        // owned by the current writer
	mu    struct {
		sync.Mutex
		waiting []*stateWrite
	}
}

// stateWrite is the checkpoint of one shard.
type stateWrite struct {
	name    string // unique among writers
	shard   uint32
	changes Changes
	frees   bool    // the changes delete old rows
	rows    *rowSet // set by gathered
	c       checkpoint
	prepare func(*stateWrite) error // syncs data that must be durable before the checkpoint
	done    bool                    // written, or failed with err; owned by the current writer
	err     error
}

func newStateGroup(pace *pacer, write func(string, []*stateWrite, *pacer) error) *stateGroup {
	return &stateGroup{write: write, turn: make(chan struct{}, 1), pace: pace}
}

// put returns when w is durable and visible.
func (g *stateGroup) put(w *stateWrite) error {
	g.mu.Lock()
	g.mu.waiting = append(g.mu.waiting, w)
	g.mu.Unlock()
	g.turn <- struct{}{}
	defer func() { <-g.turn }()
	for !w.done { // an earlier writer may have included w
		g.next()
	}
	return w.err
}

// next writes the waiting checkpoints, up to maxGroupRows. The caller must hold turn.
func (g *stateGroup) next() {
	g.mu.Lock()
	group := g.mu.waiting
	g.mu.waiting = nil
	g.mu.Unlock()
	pace := g.pace
	if slices.ContainsFunc(group, func(w *stateWrite) bool { return w.changes.Urgent }) {
		pace = nil
	}
	pace.begin()
	rows := 0
	var err error
	for i, w := range group {
		if rows >= maxGroupRows || err != nil {
			g.mu.Lock()
			g.mu.waiting = append(slices.Clone(group[i:]), g.mu.waiting...)
			g.mu.Unlock()
			group = group[:i]
			break
		}
		err = w.prepare(w)
		rows += 1 + w.gathered(pace).count
	}
	if err == nil {
		sorted := slices.SortedFunc(slices.Values(group), func(a, b *stateWrite) int { return cmp.Compare(a.shard, b.shard) })
		err = g.write(group[0].name, sorted, pace)
	}
	for _, w := range group {
		w.done, w.err = true, err
	}
}

// gathered collects all changes on the first call and returns the rows.
func (w *stateWrite) gathered(pace *pacer) *rowSet {
	if w.rows != nil {
		return w.rows
	}
	w.rows = newRowSet()
	ch := w.changes
	w.changes = Changes{}
	w.rows.add(ch.Puts, ch.Deletes)
	for more := ch.More != nil; more; {
		ch.Puts, ch.Deletes, more = ch.More()
		w.rows.add(ch.Puts, ch.Deletes)
		runtime.Gosched() // yield here; preemption inside More would block Apply on the machine's lock
		pace.throttle()
	}
	return w.rows
}

// release frees the rows.
func (w *stateWrite) release() {
	if w.rows != nil {
		w.rows.free()
		w.rows = nil
	}
}
