package task

import (
	"cmp"
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Retention keeps a finished task for the other members of its session and for its dependents. A finished task lists
// neither, and they may be on any shard. [Tasks.FindRelatives] therefore searches for many of them at once. It reads
// each block of the index (store_summary.go) at most once, and only if the block has a wanted name and a task that is
// unfinished or recent enough. The first match ends the search for a name, so a session's size does not matter.

// Relation selects the members of a session or, if Session is empty, the tasks that run after Dependency. A task matches if
// it is unfinished, has an unresolved failed rollback, or finished at or after SinceMillis.
type Relation struct {
	Fleet, Session string
	Dependency     shard.TaskID
	SinceMillis    int64
}

// RelativeSearch is the state of a search by [Tasks.FindRelatives].
type RelativeSearch struct {
	Relations []Relation
	Except    []shard.TaskID // tasks that never match; ascending
	Relatives []shard.TaskID // the result: for each relation, its newest match or zero

	before shard.TaskID // exclusive; zero: unbounded
}

// FindRelatives continues a search. It reads a bounded number of tasks, so call it again while more is true.
func (t *Tasks) FindRelatives(s *RelativeSearch) (more bool, err error) {
	if s.Relatives == nil {
		s.Relatives = make([]shard.TaskID, len(s.Relations))
	}
	f := newRelativeFinder(t, s)
	last := len(t.summaries.segments) - 1
	if !s.before.IsZero() {
		last = t.summaries.segmentOf(s.before)
	}
	for i := last; i >= 0 && !more && err == nil; i-- {
		more, err = f.searchSegment(i)
	}
	return more, err
}

// relativeFinder is the scanFilter of one call of FindRelatives. Its maps have positions in Relations.
type relativeFinder struct {
	*RelativeSearch
	t            *Tasks
	bySession    map[string][]int
	byDependency map[shard.TaskID][]int
	sessionTags  map[uint16]bool
	names        []fingerprint // of each relation
	masks        []blockMask   // of each relation, in the current segment
	cost         int
}

func newRelativeFinder(t *Tasks, s *RelativeSearch) *relativeFinder {
	f := &relativeFinder{RelativeSearch: s, t: t, bySession: map[string][]int{}, byDependency: map[shard.TaskID][]int{}, sessionTags: map[uint16]bool{},
		names: make([]fingerprint, len(s.Relations)), masks: make([]blockMask, len(s.Relations))}
	for k := range s.Relations {
		h := &s.Relations[k]
		if h.Session == "" {
			f.names[k] = nameDependency.ofBytes(h.Dependency[:])
			f.byDependency[h.Dependency] = append(f.byDependency[h.Dependency], k)
			continue
		}
		f.names[k] = nameSession.of(h.Session)
		f.bySession[h.Session] = append(f.bySession[h.Session], k)
		f.sessionTags[nameTag(h.Session)] = true
	}
	return f
}

func (f *relativeFinder) searchSegment(i int) (more bool, err error) {
	index := &f.t.summaries
	g := index.segments[i]
	if !g.built {
		if !slices.Contains(f.Relatives, shard.TaskID{}) {
			return false, nil
		}
		return f.scan(index.rangeOf(i, 0))
	}
	open, named := f.openBlocks(i), f.nameBlocks(g)
	for block := len(g.blocks) - 1; block >= 0 && !more && err == nil; block-- {
		bit := blockMask(1) << block
		if named&bit != 0 && f.mayMatch(&g.blocks[block], bit, open&bit != 0) {
			more, err = f.scan(index.rangeOf(i, block))
		}
	}
	return more, err
}

// openBlocks returns the blocks of segment i that have an unfinished task or a failed rollback.
func (f *relativeFinder) openBlocks(i int) (blocks blockMask) {
	index := &f.t.summaries
	g := index.segments[i]
	for c := range g.classes {
		for _, t := range g.classes[c].tallies {
			if !t.status.state().Terminal() {
				blocks |= t.blocks
			}
		}
	}
	whole := idRange{g.after(), index.rangeOf(i, len(g.blocks)-1).before}
	for _, id := range whole.within(f.t.stuck) {
		blocks |= 1 << g.blockOf(id)
	}
	return blocks
}

// nameBlocks sets f.masks for a segment, and returns their union.
func (f *relativeFinder) nameBlocks(g *segment) (blocks blockMask) {
	for k := range f.Relations {
		switch {
		case !f.Relatives[k].IsZero():
			f.masks[k] = 0
		case f.Relations[k].Session != "":
			f.masks[k] = g.names.blocks(f.names[k])
		case g.dependents == 0:
			f.masks[k] = 0
		default:
			f.masks[k] = g.names.blocks(f.names[k]) & g.dependents
		}
		blocks |= f.masks[k]
	}
	return blocks
}

// mayMatch reports whether a block may have a match for a relation that has none yet.
func (f *relativeFinder) mayMatch(b *block, bit blockMask, open bool) bool {
	if b.tasks == 0 {
		return false
	}
	for k, mask := range f.masks {
		active := open || b.times.finished.last >= f.Relations[k].SinceMillis
		if active && mask&bit != 0 && f.Relatives[k].IsZero() {
			return true
		}
	}
	return false
}

// scan examines the part of a range that the search has not passed.
func (f *relativeFinder) scan(r idRange) (more bool, err error) {
	if r.before.IsZero() || !f.before.IsZero() && f.before.Compare(r.before) < 0 {
		r.before = f.before
	}
	if !r.before.IsZero() && successor(r.after).Compare(r.before) >= 0 {
		return false, nil
	}
	if f.cost >= cmp.Or(f.t.low.scanTasks, scanTasks) {
		f.before = r.before
		return true, nil
	}
	s := f.t.newScan(&Query{Peek: true, After: r.after, Before: r.before}, true)
	s.filter = f
	page, err := s.run()
	f.cost += s.seen + scanReadCost
	if page.More {
		f.before = page.Next
	}
	return page.More, err
}

func (f *relativeFinder) stub(x *stub) bool {
	return f.sessionTags[x.session] || len(f.byDependency) > 0 && x.has(traitTxn)
}

func (f *relativeFinder) entry(e *entry) bool {
	var v specView
	r := wire.NewReader(e.spec)
	v.read(&r)
	f.examine(e, &v)
	return false
}

func (f *relativeFinder) row(w *row) bool {
	f.examine(&w.e, &w.v)
	return false
}

func (f *relativeFinder) examine(e *entry, v *specView) {
	for _, k := range f.bySession[string(v.session)] {
		if f.Relations[k].Fleet == string(v.fleet) {
			f.match(k, e)
		}
	}
	for id := range slices.Chunk(v.after, len(shard.TaskID{})) {
		for _, k := range f.byDependency[shard.TaskID(id)] {
			f.match(k, e)
		}
	}
}

func (f *relativeFinder) match(k int, e *entry) {
	active := !e.state.Terminal() || e.stuck() || e.completed >= f.Relations[k].SinceMillis
	if !active || e.id.Compare(f.Relatives[k]) <= 0 {
		return
	}
	if _, excepted := slices.BinarySearchFunc(f.Except, e.id, shard.TaskID.Compare); !excepted {
		f.Relatives[k] = e.id
	}
}

// endingRemoteDependent is set in the ending byte of the row of a task that has flagRemoteDependent.
const endingRemoteDependent = 0x10

// markRemoteDependent sets [Task].RemoteDependent. While a shard cannot be searched, retention needs the mark
// to tell which tasks may have a dependent there.
func (t *Tasks) markRemoteDependent(c *Watch) {
	if t.journal.Rules >= shard.Format8 && c.Dependent.Shard() != t.shard {
		t.setStoredFlag(c.ID, flagRemoteDependent)
	}
}

// setStoredFlag sets one of storedFlags, and reports whether the task exists and did not have it.
func (t *Tasks) setStoredFlag(id shard.TaskID, flag entryFlags) bool {
	i, e := t.find(id)
	if e == nil || e.flags&flag != 0 {
		return false
	}
	if i == 0 { // reload from the checkpoint
		i, e = t.keep(e)
	}
	e.flags |= flag
	t.touch(i, e)
	return true
}
