package task

import (
	"cmp"
	"iter"
	"math/bits"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/shard"
)

// Found is the result of one call of [Tasks.Find]. Its tasks are like those of [Tasks.Peek].
type Found struct {
	Page
	Cost     int // in rows of a scan
	Examined int // tasks of the selected fleets that were compared with the conditions
}

// Find returns the next tasks that match a search, in ID order. It uses the shard's index (see store_summary.go), and
// reads a bounded number of tasks. While the result has More set, call it again: it advances s.After or s.Before.
func (t *Tasks) Find(s *Search) (Found, error) {
	f := finder{t: t, matcher: matcher{Search: s}}
	f.plan()
	if ids, known := f.knownIDs(); known {
		f.readEach(ids)
	} else {
		f.searchSegments()
	}
	if f.err != nil {
		return Found{}, f.err
	}
	if f.found.More && s.Descending {
		s.Before = f.found.Next
	} else if f.found.More {
		s.After = f.found.Next
	}
	f.found.Examined = f.examined
	return f.found, nil
}

// finder chooses the tasks that one call of Find reads.
type finder struct {
	matcher
	t            *Tasks
	query        Query         // the conditions that a scan checks
	required     []fingerprint // a matching task has all of these
	alternatives []fingerprint // with Name, it has one of these, or its class or key has the name
	onlyFailures bool
	found        Found
	err          error
}

func (f *finder) plan() {
	f.query = Query{Peek: true, Fleet: f.Fleet, Action: f.Action, Target: f.Target, Session: f.Session, Parent: f.Parent,
		Customer: f.Customer, NoParent: f.NoParent}
	f.onlyFailures = true
	for s := shard.State(1); s < shard.State(shard.NumStates); s++ {
		widest := openStatus(s, true)
		if unsuccessful(s) {
			widest |= statusDeadLetter
		}
		if f.selectsStatus(widest) || len(f.Overlays) > 0 && !s.Terminal() {
			f.query.States = append(f.query.States, s)
			f.onlyFailures = f.onlyFailures && unsuccessful(s)
		}
	}
	if f.Session != "" {
		f.required = append(f.required, nameSession.of(f.Session))
	}
	if !f.Parent.IsZero() {
		f.required = append(f.required, nameParent.ofBytes(f.Parent[:]))
	}
	if f.Customer != "" && f.NoParent {
		f.required = append(f.required, nameCustomerWithoutParent.of(f.Customer))
	} else if f.Customer != "" {
		f.required = append(f.required, nameCustomer.of(f.Customer))
	}
	if f.IDSuffix != "" {
		id, _ := parseIDSuffix(f.IDSuffix) // an invalid suffix matches no task in any block
		f.required = append(f.required, shortIDFingerprint(id))
	}
	if f.Name == "" {
		return
	}
	f.named, f.err = f.t.tasksWithKey(f.Search, f.Name)
	f.alternatives = []fingerprint{nameAgent.of(f.Name), nameSession.of(f.Name), actionFingerprint(f.Name), nameTarget.of(f.Name)}
	if _, target, found := strings.Cut(f.Name, ":"); found {
		f.alternatives = append(f.alternatives, nameTarget.of(target))
	}
	if id, ok := parseIDSuffix(f.Name); ok {
		f.alternatives = append(f.alternatives, shortIDFingerprint(id))
	}
	for _, id := range f.named {
		f.alternatives = append(f.alternatives, shortIDFingerprint(id))
	}
}

// knownIDs returns the sorted IDs of all tasks that can match, if a condition lists them.
func (f *finder) knownIDs() (ids []shard.TaskID, known bool) {
	switch id, whole := idInKey([]byte(f.IDSuffix)); {
	case f.err != nil:
		return nil, true
	case f.Key != "":
		ids, f.err = f.t.tasksWithKey(f.Search, f.Key)
		return slices.DeleteFunc(ids, func(id shard.TaskID) bool { return f.RollbackFailed && !slices.Contains(f.t.stuck, id) }), true
	case f.RollbackFailed:
		return f.t.stuck, true
	default:
		return []shard.TaskID{id}, whole
	}
}

// positions yields the numbers from first to last in the direction of the search, until the call has to return.
func (f *finder) positions(first, last int) iter.Seq[int] {
	return func(yield func(int) bool) {
		for n := 0; n <= last-first && f.err == nil && !f.found.More; n++ {
			i := first + n
			if f.Descending {
				i = last - n
			}
			if !yield(i) {
				return
			}
		}
	}
}

func (f *finder) searchSegments() {
	index := &f.t.summaries
	last := len(index.segments) - 1
	if !f.Before.IsZero() {
		last = index.segmentOf(f.Before)
	}
	for i := range f.positions(index.segmentOf(f.After), last) {
		if index.segments[i].built {
			f.searchSegment(i)
		} else {
			f.scan(index.rangeOf(i, 0))
		}
	}
}

func (f *finder) searchSegment(i int) {
	index := &f.t.summaries
	g := index.segments[i]
	possible, inside := f.blocksInRange(i)
	for _, name := range f.required {
		possible &= g.names.blocks(name)
	}
	if possible == 0 {
		return
	}
	matching, uncertain := f.blocksByTally(g)
	changed, added := f.blocksByOverlay(i)
	possible &= matching | added
	var counted blockMask
	if f.countsByClass() {
		counted = possible & inside &^ (uncertain | changed)
	}
	if counted == possible {
		f.countBlocks(g, counted)
		return
	}
	for block := range f.positions(0, len(g.blocks)-1) {
		switch bit := blockMask(1) << block; {
		case possible&bit == 0:
		case counted&bit != 0:
			f.countBlocks(g, bit)
		case f.onlyFailures && !g.manyFailures:
			f.readEach(index.rangeOf(i, block).within(g.failures))
		default:
			f.scan(index.rangeOf(i, block))
		}
	}
}

// blocksInRange returns the blocks of segment i that overlap the ID and time ranges, and those entirely in them.
func (f *finder) blocksInRange(i int) (overlapping, inside blockMask) {
	index := &f.t.summaries
	g := index.segments[i]
	classify := func(ids idRange, times *taskTimes, blocks blockMask) {
		clipped, ok := f.clip(ids)
		if !ok || !f.Created.overlaps(times.created) || !f.Finished.overlaps(times.finished) {
			return
		}
		overlapping |= blocks
		if clipped == ids && f.Created.covers(times.created) && f.Finished.covers(times.finished) {
			inside |= blocks
		}
	}
	classify(idRange{g.after(), index.rangeOf(i, len(g.blocks)-1).before}, &g.times, allBlocks)
	if overlapping != inside {
		overlapping = 0
		for block := range g.blocks {
			classify(index.rangeOf(i, block), &g.blocks[block].times, 1<<block)
		}
	}
	return overlapping, inside
}

// blocksByTally returns the blocks that may match without overlays, and those of them that the tallies cannot count.
func (f *finder) blocksByTally(g *segment) (matching, uncertain blockMask) {
	var named blockMask
	for _, name := range f.alternatives {
		named |= g.names.blocks(name)
	}
	for i := range g.classes {
		c := &g.classes[i]
		blocks, certain := f.blocksOfClass(g, &c.classKey)
		if f.Name != "" && !f.namesCapability(c.action, c.target) {
			blocks &= named
		}
		for _, t := range c.tallies {
			if t.blocks&blocks == 0 || !f.selectsStatus(t.status) {
				continue
			}
			matching |= t.blocks & blocks
			if !certain {
				uncertain |= t.blocks & blocks
			}
		}
	}
	if f.Agent != "" {
		matching &= g.names.blocks(nameAgent.of(f.Agent))
	}
	return matching, uncertain
}

// blocksOfClass returns the blocks in which tasks of a class may have the selected fleet and capability, and whether
// all tasks of the class have them.
func (f *finder) blocksOfClass(g *segment, c *classKey) (blocks blockMask, certain bool) {
	switch {
	case !c.anyFleet && !f.SelectsFleet(c.fleet):
		return 0, false
	case c.anyCapability:
	case f.Action != "" && !ActionCovers(f.Action, c.action), f.Target != "" && f.Target != c.target:
		return 0, false
	default:
		return allBlocks, true
	}
	blocks = allBlocks
	if f.Action != "" {
		blocks &= g.names.blocks(actionFingerprint(f.Action))
	}
	if f.Target != "" {
		blocks &= g.names.blocks(nameTarget.of(f.Target))
	}
	if c.anyFleet && f.Fleet != "" {
		blocks &= g.names.blocks(nameFleet.of(f.Fleet))
	}
	return blocks, !c.anyFleet && f.Action == "" && f.Target == ""
}

// blocksByOverlay returns the blocks of segment i that have an overlay, and those where it may make a task match.
func (f *finder) blocksByOverlay(i int) (changed, added blockMask) {
	index := &f.t.summaries
	g := index.segments[i]
	first, _ := f.searchOverlays(successor(g.after()))
	for _, o := range f.Overlays[first:] {
		if i+1 < len(index.segments) && o.ID.Compare(index.segments[i+1].after()) > 0 {
			break
		}
		bit := blockMask(1) << g.blockOf(o.ID)
		changed |= bit
		if f.selectsState(o.State) && (f.Agent == "" || f.Agent == o.Agent) {
			added |= bit
		}
	}
	return changed, added
}

// countBlocks counts the matches in some blocks from their tallies.
func (f *finder) countBlocks(g *segment, blocks blockMask) {
	for i := 0; i < len(g.classes) && blocks != 0; i++ {
		c := &g.classes[i]
		if _, certain := f.blocksOfClass(g, &c.classKey); !certain {
			continue
		}
		for _, t := range c.tallies {
			if t.blocks&blocks != 0 && f.selectsStatus(t.status) {
				f.count(c.fleet, t.status, t.sum(blocks))
			}
		}
	}
}

func (t *tally) sum(blocks blockMask) (tasks int) {
	if t.blocks&^blocks == 0 {
		return t.total
	}
	for rest := t.blocks & blocks; rest != 0; rest &= rest - 1 {
		tasks += int(t.inBlock[bits.TrailingZeros64(rest)])
	}
	return tasks
}

// clip restricts a range to that of the search. It returns false if nothing remains.
func (f *finder) clip(r idRange) (idRange, bool) {
	if f.After.Compare(r.after) > 0 {
		r.after = f.After
	}
	if r.before.IsZero() || !f.Before.IsZero() && f.Before.Compare(r.before) < 0 {
		r.before = f.Before
	}
	return r, r.before.IsZero() || successor(r.after).Compare(r.before) < 0
}

// within returns the part of a sorted list that is in the range.
func (r idRange) within(ids []shard.TaskID) []shard.TaskID {
	if !r.before.IsZero() {
		end, _ := slices.BinarySearchFunc(ids, r.before, shard.TaskID.Compare)
		ids = ids[:end]
	}
	start, _ := slices.BinarySearchFunc(ids, successor(r.after), shard.TaskID.Compare)
	return ids[start:]
}

// stopsBefore reports whether the call has reached a limit. If so, the next call begins with r.
func (f *finder) stopsBefore(r idRange) bool {
	f.found.More = f.found.Cost >= cmp.Or(f.t.low.scanTasks, scanTasks) || f.Limit > 0 && len(f.found.Tasks) >= f.Limit
	f.found.Next = r.after
	if f.Descending {
		f.found.Next = r.before
	}
	return f.found.More
}

// scan examines the tasks in a range.
func (f *finder) scan(r idRange) {
	r, ok := f.clip(r)
	if !ok || f.stopsBefore(r) {
		return
	}
	f.query.After, f.query.Before = r.after, r.before
	f.query.Limit = max(f.Limit-len(f.found.Tasks), 0)
	s := f.t.newScan(&f.query, f.Descending)
	s.filter = &f.matcher
	page, err := s.run()
	page.Tasks = append(f.found.Tasks, page.Tasks...)
	f.found.Page, f.err = page, err
	f.found.Cost += s.seen + scanReadCost
}

// readEach examines the tasks with the given sorted IDs.
func (f *finder) readEach(ids []shard.TaskID) {
	ids = idRange{f.After, f.Before}.within(ids)
	for i := range f.positions(0, len(ids)-1) {
		if f.stopsBefore(idRange{predecessor(ids[i]), successor(ids[i])}) {
			return
		}
		e, err := f.t.peekEntry(ids[i])
		f.err = wrapCold(f.t.shard, err)
		f.found.Cost += scanReadCost
		if e != nil && f.query.selects(e) && f.entry(e) {
			f.found.Tasks = append(f.found.Tasks, f.t.inMemory(e))
		}
	}
}
