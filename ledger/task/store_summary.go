package task

import (
	"cmp"
	"math"
	"math/bits"
	"slices"
	"sort"

	"github.com/quorate/quorate/ledger/shard"
)

// A search among millions of tasks must not read them all, but an index row for each task and field would slow every
// checkpoint. A shard therefore divides its ID space into blocks of a few hundred tasks, and keeps summaries of them in
// memory. [Tasks.Find] reads only the blocks whose summaries allow a match. A segment holds the summaries of
// consecutive blocks, so that one lookup returns a bit mask for all of them.
//
// Invariants:
//
//   - The segments cover the ID space without gaps, and so do the blocks of a segment.
//   - A segment is either unbuilt, and searches scan it, or it reflects every applied command.
//   - Tallies are exact. Names and time bounds only grow, so they may cause needless reads but hide no task.
//   - Summaries are never stored, and no command depends on them. Restore leaves one unbuilt segment, which
//     [Tasks.MaintainIndex] builds. Older data, snapshots and backups thus need no conversion.

// blockTasks is the size at which the last block ends. Tasks that arrive out of ID order make a block larger.
var blockTasks = 256 // smaller in tests

// Limits of a segment.
const (
	segmentBlocks = 63  // a blockMask has one more bit; see severalBlocks
	maxClasses    = 64  // capabilities with their own tallies; as many again for whole fleets
	maxFailures   = 512 // see segment.failures
)

// blockMask has one bit for each block of a segment.
type blockMask = uint64

const allBlocks blockMask = math.MaxUint64

// status is a task's state and the flags below. It is 0 for a task that does not exist.
type status uint8

const (
	statusQuestion   status = 1 << 5 // has an open question
	statusDeadLetter status = 1 << 6
	statusRetrying   status = 1 << 7
)

func (s status) state() shard.State { return shard.State(s & (statusQuestion - 1)) }

// unsuccessful reports whether a task in a state has finished without completing.
func unsuccessful(s shard.State) bool { return s != shard.StateCompleted && s.Terminal() }

// openStatus returns the status of an unfinished task.
func openStatus(s shard.State, hasError bool) status {
	if hasError && slices.Contains([]shard.State{shard.StateSubmitted, shard.StateReady, shard.StateAssigned, shard.StateRunning}, s) {
		return status(s) | statusRetrying
	}
	return status(s)
}

// status needs hasError, because the entry of a decoded row lacks the error.
func (e *entry) status(hasError bool) status {
	if e.evicted() {
		return 0
	}
	if unsuccessful(e.state) && new(e.recovery()).deadLetter(e.state) {
		return status(e.state) | statusDeadLetter
	}
	if e.hasQuestion() {
		return openStatus(e.state, hasError) | statusQuestion
	}
	return openStatus(e.state, hasError)
}

func (e *entry) hasQuestion() bool {
	return e.steps != nil && slices.ContainsFunc(e.steps.open, func(o openStep) bool { return o.kind == StepQuestion })
}

// timeBounds holds the earliest and the latest of some times.
type timeBounds struct {
	first, last int64
	set         bool
}

func (b *timeBounds) add(millis int64) {
	if !b.set {
		*b = timeBounds{millis, millis, true}
	}
	b.first = min(b.first, millis)
	b.last = max(b.last, millis)
}

// taskTimes bounds the times of some tasks.
type taskTimes struct{ created, finished timeBounds }

func (t *taskTimes) add(e *entry) {
	t.created.add(e.created)
	if e.state.Terminal() {
		t.finished.add(e.completed)
	}
}

// block covers the IDs greater than after, up to and including the next block's after.
type block struct {
	after shard.TaskID
	tasks int
	times taskTimes
}

// classKey names the tasks of one capability in a fleet. In a segment with too many classes, it names the remaining
// tasks of a fleet or of all fleets, and the omitted fields are in the segment's names.
type classKey struct {
	fleet, action, target   string
	anyCapability, anyFleet bool
}

// classTallies counts the tasks of one class.
type classTallies struct {
	classKey
	tallies []tally
}

// tally counts the tasks of one class and status.
type tally struct {
	status  status
	total   int
	blocks  blockMask // where inBlock is not 0
	inBlock *[segmentBlocks]uint16
}

func (c *classTallies) add(s status, block, delta int) {
	i := 0
	for i < len(c.tallies) && c.tallies[i].status != s {
		i++
	}
	if i == len(c.tallies) {
		c.tallies = append(c.tallies, tally{status: s, inBlock: new([segmentBlocks]uint16)})
	}
	t := &c.tallies[i]
	t.total += delta
	t.inBlock[block] += uint16(delta)
	t.blocks |= 1 << block
	if t.inBlock[block] == 0 {
		t.blocks &^= 1 << block
	}
}

// segment summarizes consecutive blocks. An unbuilt segment has one block, of which only after is set.
type segment struct {
	built   bool
	blocks  []block
	times   taskTimes
	classes []classTallies
	byClass map[classKey]int // index in classes
	names   nameTable
	evicted int

	dependents blockMask // the blocks that have ever had a task with dependencies

	// Failures are rare, scattered and often listed, so reading their whole blocks would be wasteful.
	failures     []shard.TaskID // of the tasks that have ever been unsuccessful, ascending
	manyFailures bool           // failures overflowed and is empty

	deadLetters, retrying *Memo

	lastClass *class // caches one lookup in byClass
	lastIndex int
}

func newSegment(after shard.TaskID, built bool) *segment {
	return &segment{built: built, blocks: []block{{after: after}}}
}

func (s *segment) after() shard.TaskID { return s.blocks[0].after }

// blockOf returns the block that covers an ID, or the nearest one.
func (s *segment) blockOf(id shard.TaskID) int {
	last := len(s.blocks) - 1
	if id.Compare(s.blocks[last].after) > 0 {
		return last
	}
	return sort.Search(last, func(i int) bool { return id.Compare(s.blocks[i+1].after) <= 0 })
}

// talliesOf returns the tallies that count a class. They never change, because a segment deletes no class.
func (s *segment) talliesOf(c *class) *classTallies {
	if c == s.lastClass {
		return &s.classes[s.lastIndex]
	}
	key := classKey{fleet: c.fleet, action: c.action, target: c.target}
	i, found := s.byClass[key]
	if !found && len(s.classes) >= maxClasses {
		key = classKey{fleet: c.fleet, anyCapability: true}
		i, found = s.byClass[key]
	}
	if !found && len(s.classes) >= 2*maxClasses {
		key = classKey{anyCapability: true, anyFleet: true}
		i, found = s.byClass[key]
	}
	if !found {
		if s.byClass == nil {
			s.byClass = map[classKey]int{}
		}
		i = len(s.classes)
		s.byClass[key] = i
		s.classes = append(s.classes, classTallies{classKey: key})
	}
	s.lastClass, s.lastIndex = c, i
	return &s.classes[i]
}

// record notes a change of a task in a block.
func (s *segment) record(block int, e *entry, from, to status) {
	b, c := &s.blocks[block], s.talliesOf(e.class)
	s.resetMemos(from | to)
	if from == 0 {
		b.tasks++
		s.names.addIdentity(block, e, &c.classKey)
	} else {
		c.add(from, block, -1)
	}
	if to == 0 {
		b.tasks--
		s.evicted++
		return
	}
	c.add(to, block, 1)
	b.times.add(e)
	s.times.add(e)
	if s.names.addRelations(block, e) {
		s.dependents |= 1 << block
	}
	if unsuccessful(e.state) && !s.manyFailures {
		s.addFailure(e.id)
	}
}

func (s *segment) addFailure(id shard.TaskID) {
	switch i, found := slices.BinarySearchFunc(s.failures, id, shard.TaskID.Compare); {
	case found:
	case len(s.failures) == maxFailures:
		s.failures, s.manyFailures = nil, true
	default:
		s.failures = slices.Insert(s.failures, i, id)
	}
}

// summaries is the search index of a shard.
type summaries struct {
	segments []*segment   // ascending; the first one starts after the zero ID
	newest   shard.TaskID // no task in a built segment has a greater ID

	blockTasks int
}

func (t *Tasks) newSummaries(built bool) summaries {
	return summaries{segments: []*segment{newSegment(shard.TaskID{}, built)}, blockTasks: cmp.Or(t.low.blockTasks, blockTasks)}
}

// segmentOf returns the position of the segment that covers an ID.
func (s *summaries) segmentOf(id shard.TaskID) int {
	last := len(s.segments) - 1
	if id.Compare(s.segments[last].after()) > 0 {
		return last
	}
	return sort.Search(last, func(i int) bool { return id.Compare(s.segments[i+1].after()) <= 0 })
}

// update must be called for every task that a command has changed.
func (s *summaries) update(e *entry) {
	from := e.summarized
	e.summarized = e.status(e.err != "")
	i := s.segmentOf(e.id)
	if !s.segments[i].built || from == 0 && e.summarized == 0 {
		return
	}
	if e.id.Compare(s.newest) > 0 {
		i = s.makeRoom(i, s.newest)
		s.newest = e.id
	}
	g := s.segments[i]
	block := g.blockOf(e.id)
	g.record(block, e, from, e.summarized)
	if g.blocks[block].tasks == math.MaxUint16 { // a tally could overflow
		s.discard(i)
	}
}

// makeRoom ends the last block of segment i at an ID if it is full. The block must hold no greater ID. It returns
// the position of the segment that covers the following IDs.
func (s *summaries) makeRoom(i int, end shard.TaskID) int {
	switch g := s.segments[i]; {
	case g.blocks[len(g.blocks)-1].tasks < s.blockTasks:
	case len(g.blocks) < segmentBlocks:
		g.blocks = append(g.blocks, block{after: end})
	default:
		g.resetMemos(statusDeadLetter | statusRetrying) // its range shrinks
		i++
		s.segments = slices.Insert(s.segments, i, newSegment(end, true))
	}
	return i
}

// discard makes a segment unbuilt.
func (s *summaries) discard(i int) { s.segments[i] = newSegment(s.segments[i].after(), false) }

// skipToQuestions advances an exclusive lower bound past the blocks that have no open question. It returns false if no
// block remains.
func (s *summaries) skipToQuestions(after shard.TaskID) (shard.TaskID, bool) {
	for _, g := range s.segments[s.segmentOf(after):] {
		blocks := g.blocksWithQuestions() & (allBlocks << g.blockOf(after))
		if blocks == 0 {
			continue
		}
		if start := g.blocks[bits.TrailingZeros64(blocks)].after; start.Compare(after) > 0 {
			return start, true
		}
		return after, true
	}
	return after, false
}

func (s *segment) blocksWithQuestions() (blocks blockMask) {
	if !s.built {
		return allBlocks
	}
	for i := range s.classes {
		for _, t := range s.classes[i].tallies {
			if t.status&statusQuestion != 0 && !t.status.state().Terminal() {
				blocks |= t.blocks
			}
		}
	}
	return blocks
}

// idRange holds exclusive bounds, as a [Query] does. A zero bound is absent.
type idRange struct{ after, before shard.TaskID }

// rangeOf returns the IDs of one block of segment i.
func (s *summaries) rangeOf(i, block int) idRange {
	blocks := s.segments[i].blocks
	r := idRange{after: blocks[block].after}
	if block+1 < len(blocks) {
		r.before = successor(blocks[block+1].after)
	} else if i+1 < len(s.segments) {
		r.before = successor(s.segments[i+1].after())
	}
	return r
}

func successor(id shard.TaskID) shard.TaskID {
	for i := len(id) - 1; i >= 0; i-- {
		id[i]++
		if id[i] != 0 {
			break
		}
	}
	return id
}

func predecessor(id shard.TaskID) shard.TaskID {
	for i := len(id) - 1; i >= 0; i-- {
		id[i]--
		if id[i] != math.MaxUint8 {
			break
		}
	}
	return id
}
