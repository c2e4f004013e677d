package task

import (
	"slices"

	"github.com/quorate/quorate/ledger/shard"
)

// Backlog is a snapshot of a shard's unfinished tasks that are not running. Reading millions of them takes seconds, and
// the shard must apply commands meanwhile. A Backlog therefore needs no lock on its shard: it shares the runs of the
// stub index, which copies a shared run before it changes it. Each task is returned once, by Next or by Take.
type Backlog struct {
	sources [2]stubWalk               // the tasks that were in memory, and those that were paged out
	passed  shard.TaskID              // Next has visited the tasks up to this one
	taken   map[shard.TaskID]struct{} // later tasks that Take has returned
	left    int
}

// Backlog returns the running tasks and a snapshot of the other unfinished ones. It does not visit the tasks that are
// paged out. Like Apply, it needs exclusive access to the shard.
func (t *Tasks) Backlog() (running []Brief, waiting *Backlog) {
	var inMemory []stub
	var packer BriefPacker
	w := t.order.from(shard.TaskID{})
	for it, ok := w.peek(); ok; it, ok = w.peek() {
		switch e := t.slab.at(it.place); {
		case e.state == shard.StateRunning:
			running = append(running, e.brief())
		case !e.state.Terminal():
			packed, _ := packer.Pack(e.brief())
			inMemory = append(inMemory, stub{PackedBrief: packed})
		}
		w.next()
	}
	waiting = &Backlog{taken: map[shard.TaskID]struct{}{}, left: len(inMemory) + t.stubs.count}
	waiting.sources[0].runs = slices.Collect(slices.Chunk(inMemory, maxStubRun))
	waiting.sources[1].runs = t.stubs.share()
	return running, waiting
}

// Len returns the number of tasks that have not been returned yet.
func (b *Backlog) Len() int { return b.left }

// Next removes and returns the task with the lowest ID. It returns false if none is left.
func (b *Backlog) Next() (PackedBrief, bool) {
	for b.left > 0 {
		w := b.lowestSource()
		s := w.peek()
		w.next()
		b.passed = s.ID
		if _, taken := b.taken[s.ID]; !taken {
			b.left--
			return s.PackedBrief, true
		}
	}
	return PackedBrief{}, false
}

func (b *Backlog) lowestSource() *stubWalk {
	first, second := b.sources[0].peek(), b.sources[1].peek()
	if second == nil || first != nil && first.ID.Compare(second.ID) < 0 {
		return &b.sources[0]
	}
	return &b.sources[1]
}

// Take removes and returns one task. It returns false if the snapshot does not have it, or no longer has it.
func (b *Backlog) Take(id shard.TaskID) (PackedBrief, bool) {
	if _, taken := b.taken[id]; taken || id.Compare(b.passed) <= 0 {
		return PackedBrief{}, false
	}
	for _, w := range b.sources {
		index := stubIndex{runs: w.runs}
		if s := index.find(id); s != nil {
			b.taken[id] = struct{}{}
			b.left--
			return s.PackedBrief, true
		}
	}
	return PackedBrief{}, false
}
