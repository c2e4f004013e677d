package lease

import (
	"iter"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
)

// A new leader needs a slot for every unfinished task, which takes about half a second per million. The shard's goroutine also
// sends Raft's heartbeats. If it did that work, or waited for the table's lock meanwhile, the followers would elect
// another leader, which would do the same. A large backlog is therefore loaded from a snapshot, in steps. Invariants:
//
//   - Running and pinned tasks are loaded at once, so the table knows every holder that the log names.
//   - A task is loaded before any lookup or event concerns it, and a count first completes the load.
//   - Loading and queueing hold the lock for at most stepSlots slots at a time.
//   - Newer tasks do not overtake the backlog meanwhile; see [Takeovers].

// stepSlots is the number of slots that a pass visits under one lock, in a few milliseconds.
const stepSlots = 4096

// Backlog holds the tasks that were waiting at the start of a term; see [task.Backlog].
type Backlog interface {
	Len() int
	Next() (task.PackedBrief, bool)
	Take(ledger.TaskID) (task.PackedBrief, bool)
}

// Lead is [Table.LeadWithBacklog] with an empty backlog.
func (d *Table) Lead(term uint64, live func(func(task.Brief) bool)) {
	d.LeadWithBacklog(term, live, new(task.Backlog))
}

// LeadWithBacklog starts a term with the unfinished tasks. It loads those of live, and leaves a large backlog to
// [Table.Load]. No leases are granted until [Table.Begin] or [Table.Open]. It runs on the shard's goroutine, after all
// entries of earlier terms are applied.
func (d *Table) LeadWithBacklog(term uint64, live iter.Seq[task.Brief], backlog Backlog) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.clear()
	d.mu.term = term
	if count := backlog.Len(); count > d.stepSlots {
		d.Takeovers.start(d, term, nil)
		d.mu.unloaded = backlog
		d.mu.unsurveyed, _ = backlog.(surveyable)
		d.mu.packed.buckets = make([]uint32, count/slotsPerBucket+1) // growing the index would triple the cache misses
		d.mu.wheel.advance(d.Now(), nil)                             // it is empty; a stale position would make the first tick reinsert every timer
	} else {
		d.Takeovers.start(d, term, backlogLevels{})
		for p, ok := backlog.Next(); ok; p, ok = backlog.Next() {
			d.inherit(p.Unpack())
		}
	}
	for b := range live {
		d.inherit(b)
	}
}

// inherit adds a task of an earlier term.
func (d *Table) inherit(b task.Brief) {
	if b.Suspended {
		d.mu.suspended.update(&b)
		return
	}
	i := d.put(&b)
	d.slot(i).old = true
	d.slot(i).inherited = b.Epoch
	if !d.watch(i) {
		d.rearm(i)
	} else if s := d.slot(i); s.ordinary() {
		s.lease.keepInDoubt() // until a pin, a report or a renewal shows its delivery
	}
	d.packLater(i)
	d.packLoose()
}

// inheritPacked is like inherit for a task of a large backlog. Pointers to other slots stay valid.
func (d *Table) inheritPacked(p task.PackedBrief) {
	m := &d.mu
	var s slot
	s.brief = p.Unpack()
	if s.brief.Suspended {
		m.suspended.update(&s.brief)
		return
	}
	i := d.addSlot()
	m.packed.set(i, &packedSlot{brief: p, gen: m.firstGen, old: true})
	m.packed.index(i)
	d.arm(i, &s)
}

// loadTask loads a task if it is still in the backlog. Call with the lock held.
func (d *Table) loadTask(id *ledger.TaskID) {
	if d.mu.unloaded == nil {
		return
	}
	if p, ok := d.mu.unloaded.Take(*id); ok {
		d.inheritPacked(p)
	}
}

// Survey finds the actions and priorities of a large backlog, so that unrelated tasks need not wait for its load.
func (d *Table) Survey() {
	d.mu.Lock()
	backlog := d.mu.unsurveyed
	d.mu.unsurveyed = nil
	key := shardTerm{d.shard, d.mu.term}
	d.mu.Unlock()
	if backlog == nil {
		return
	}
	levels, ready := surveyBacklog(backlog, d.Now()+d.Offset())
	d.Takeovers.surveyed(key, levels)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.term == key.term {
		d.mu.fewReady = ready <= d.stepSlots
	}
}

// Load loads the rest of the backlog. [Table.Open] does that too, but first waits for the nodes' reports. If those are
// still missing, and few of the tasks are ready, new tasks no longer wait.
func (d *Table) Load() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.loadAll() && d.mu.fewReady && !d.mu.opened {
		d.mu.fewReady = false
		key := shardTerm{d.shard, d.mu.term}
		d.unlocked(func() { d.Takeovers.surveyed(key, backlogLevels{}) })
	}
}

// loadAll returns false if the term has ended. Call with the lock held, which it releases between steps.
func (d *Table) loadAll() bool {
	for count := 0; d.mu.unloaded != nil; count++ {
		if p, ok := d.mu.unloaded.Next(); ok {
			d.inheritPacked(p)
		} else {
			d.mu.unloaded = nil
		}
		if !d.yieldAfter(count) {
			return false
		}
	}
	return true
}

// yieldAfter briefly releases the lock if the k-th slot of a pass ends a step. It returns false if the term has ended.
func (d *Table) yieldAfter(k int) bool {
	return k%d.stepSlots != d.stepSlots-1 || d.unlocked(d.yield)
}

// unlocked calls fn without the lock, which the caller holds. It returns false if the term has ended meanwhile.
func (d *Table) unlocked(fn func()) (sameTerm bool) {
	term := d.mu.term
	func() {
		d.mu.Unlock()
		defer d.mu.Lock() // also after a panic, for the caller's deferred Unlock
		fn()
	}()
	return d.mu.term == term
}
