package task

import (
	"cmp"
	"fmt"
	"slices"
	"sort"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// A shard keeps only a stub of each task in its backlog, but the task's row also holds its input. Reading all those
// rows would dominate a restart. Since format 7, a shard with a large backlog therefore also stores its stubs, at
// about 15 bytes each. A stub row covers a range of IDs. Restore reads task rows only in the gaps between those ranges.
// [shard.StoredKinds] and the guide call the stub rows the backlog index.
//
// Invariants:
//
//   - A stub row describes every unfinished task in its range, as the same checkpoint has it. Ranges do not overlap.
//   - A stub row is never updated. The checkpoint that changes or adds a task in its range deletes it. The gaps are
//     filled from memory once they hold minUncoveredStubs, so a small backlog writes nothing, and one that drains in
//     order only deletes rows.
//   - The checkpoint's metadata has a checksum of all stub rows. If one is damaged, missing, stale or unreadable,
//     Restore trusts none: it reads the task rows, and the shard builds the stub rows again.
//   - Stub rows differ between replicas, and no command or digest depends on them.
//   - They hold no text that an erasure deletes. A task with an affinity key therefore stays in a gap.
//
// Damage to a covered task's row is found by [Tasks.MaintainIndex], which reads every row after Restore.

// prefixStubs starts the key of a stub row, which continues with the last ID of its range. It sorts after prefixPayload,
// among the rows that the store keeps apart from those that a shard needs to start.
const prefixStubs = '~'

// Limits of stub rows. Tests lower them.
var (
	minUncoveredStubs   = 8192     // reading that many task rows takes about 30 ms
	minRowStubs         = 32       // for fewer, starting another scan costs more than reading their task rows
	stubRowBytes        = 2 << 10  // a row ends at this size, which bounds the writes that one changed task causes
	maxUnsavedStubBytes = 64 << 20 // building pauses here until the next Freeze
)

const (
	stubStepTasks = 256 // unfinished tasks that one step of building may skip
	newStubsPart  = 8   // a pass visits every gap, so it waits until this part of their stubs is new
)

// stubRange describes a stub row. It covers the IDs greater than after, up to and including last.
type stubRange struct {
	after, last shard.TaskID
	stubs       int
	checksum    uint64
}

// stubRows tracks the stub rows as the next checkpoint will have them.
type stubRows struct {
	ranges   []stubRange // ascending
	covered  int         // sum over ranges
	checksum uint64      // likewise
	expected uint64      // the checksum in the restored metadata

	unsaved      map[string][]byte // changes since the last Freeze, by key; nil deletes the row
	unsavedBytes int

	added    int          // stubs that have entered a gap since the last pass began
	building bool         // a pass over the gaps is in progress
	cursor   shard.TaskID // it has visited the IDs up to this one
	encoder  stubEncoder
}

func stubRowKey(last shard.TaskID) []byte { return appendRowKey(nil, prefixStubs, (*[16]byte)(&last)) }

func stubRowChecksum(key, value []byte) uint64 { return wire.HashBytes(wire.HashBytes(0, key), value) }

// search returns the position of the first range that ends at or after id.
func (s *stubRows) search(id shard.TaskID) int {
	n := len(s.ranges)
	if n == 0 || s.ranges[n-1].last.Compare(id) < 0 { // the usual case for a new task
		return n
	}
	return sort.Search(n, func(i int) bool { return s.ranges[i].last.Compare(id) >= 0 })
}

func (s *stubRows) insert(r stubRange) {
	s.ranges = slices.Insert(s.ranges, s.search(r.last), r)
	s.covered += r.stubs
	s.checksum += r.checksum
}

func (s *stubRows) set(key, value []byte) {
	if s.unsaved == nil {
		s.unsaved = map[string][]byte{}
	}
	s.unsavedBytes += len(value) - len(s.unsaved[string(key)])
	s.unsaved[string(key)] = value
}

// deleteRanges deletes the rows of ranges[from:to].
func (s *stubRows) deleteRanges(from, to int) {
	for _, r := range s.ranges[from:to] {
		s.set(stubRowKey(r.last), nil)
		s.covered -= r.stubs
		s.checksum -= r.checksum
		s.added += r.stubs
	}
	s.ranges = slices.Delete(s.ranges, from, to)
}

// invalidate must be called for every task that a command changes.
func (s *stubRows) invalidate(e *entry) {
	if len(s.ranges) == 0 || e.state.Terminal() && e.flags&flagOpenRow == 0 {
		return
	}
	if i := s.search(e.id); i < len(s.ranges) && s.ranges[i].after.Compare(e.id) < 0 {
		s.deleteRanges(i, i+1)
	}
}

// freeze moves the unsaved changes into a checkpoint.
func (s *stubRows) freeze(into *rows) {
	for key, value := range s.unsaved {
		if value == nil {
			into.deletes = append(into.deletes, []byte(key))
		} else {
			into.puts = append(into.puts, shard.KV{[]byte(key), value})
		}
	}
	s.unsaved, s.unsavedBytes = nil, 0
}

// HasUnsavedStubs reports whether a checkpoint would shorten the next Restore, even if no task has changed.
func (t *Tasks) HasUnsavedStubs() bool {
	s := &t.stubRows
	return s.unsavedBytes > 0 && !s.building || s.unsavedBytes >= maxUnsavedStubBytes
}

// buildStubRows does one short step of a pass that is due, and reports whether another should follow now.
func (t *Tasks) buildStubRows() (more bool) {
	s := &t.stubRows
	if t.journal.Rules < shard.Format7 || s.unsavedBytes >= maxUnsavedStubBytes {
		return false
	}
	if !s.building {
		uncovered := t.stubs.count - s.covered
		if min(uncovered, s.added) < max(cmp.Or(t.low.minUncoveredStubs, minUncoveredStubs), uncovered/newStubsPart) {
			return false
		}
		s.added, s.cursor = 0, shard.TaskID{}
	}
	next := s.search(successor(s.cursor))
	for next < len(s.ranges) && s.ranges[next].after.Compare(s.cursor) <= 0 {
		s.cursor = s.ranges[next].last
		next++
	}
	var gapEnd *shard.TaskID
	if next < len(s.ranges) {
		gapEnd = new(s.ranges[next].after)
	}
	s.building = t.fillGap(gapEnd)
	return s.building
}

// fillGap advances the cursor by about one row in a gap whose last ID is end, or that has no end. It reports whether
// any task may follow.
func (t *Tasks) fillGap(end *shard.TaskID) (more bool) {
	s := &t.stubRows
	w := taskWalk{entries: t.order.from(s.cursor), stubs: t.stubs.from(s.cursor)}
	s.encoder.reset()
	for visited := 0; visited < stubStepTasks || s.encoder.stubs > 0; visited++ {
		x, ok := w.peek()
		switch {
		case end != nil && (!ok || x.id.Compare(*end) > 0):
			t.endStubRow(*end)
			return true
		case !ok:
			t.endStubRow(s.encoder.last)
			return false
		case x.entry != nil && x.entry.state.Terminal():
			visited-- // the cursor must advance in each step
		case x.entry != nil || x.stub.shared.Affinity != "":
			t.endStubRow(s.encoder.last)
			s.cursor = x.id
		case s.encoder.full(&t.low):
			t.endStubRow(s.encoder.last)
			return true
		default:
			s.encoder.add(x.stub, t.stubs.began[w.stubs.run])
		}
		w.skip(x)
	}
	return true
}

// endStubRow moves the cursor to last, and stores the encoded stubs if they are worth a row.
func (t *Tasks) endStubRow(last shard.TaskID) {
	s := &t.stubRows
	if s.encoder.stubs >= cmp.Or(t.low.minRowStubs, minRowStubs) {
		key, value := stubRowKey(last), s.encoder.row(s.cursor, t.stubs.updated)
		s.set(key, value)
		s.insert(stubRange{s.cursor, last, s.encoder.stubs, stubRowChecksum(key, value)})
	}
	s.cursor = last
	s.encoder.reset()
}

// loadStubRows indexes the tasks of all stub rows, and counts them by state. After an error, the shard must be reset.
func (t *Tasks) loadStubRows(open *[shard.NumStates]uint64) error {
	s := &t.stubRows
	d := stubDecoder{packer: &t.stubs.packer, names: &t.names.Interner}
	var bad error
	from, to := prefixRange(prefixStubs)
	err := t.cold.Scan(from, to, func(key, value []byte) bool {
		bad = cmp.Or(checkRowKey(key), d.decode(value))
		if bad != nil {
			return false
		}
		s.insert(stubRange{d.after, shard.TaskID(key[1:]), len(d.stubs), stubRowChecksum(key, value)})
		t.stubs.updated = max(t.stubs.updated, d.updated)
		for _, x := range d.stubs {
			open[x.shared.State]++
			w := t.waiting.of(x.shared.Fleet)
			w.Tasks++
			w.Bytes += int64(x.waiting)
			t.stubs.insert(x, d.began)
		}
		return true
	})
	if s.checksum != s.expected {
		bad = fmt.Errorf("the stub rows do not match their checksum: %w", wire.ErrMalformed)
	}
	return cmp.Or(err, bad)
}

// discardStubRows has the next checkpoint delete the stored stub rows.
func (t *Tasks) discardStubRows() {
	from, to := prefixRange(prefixStubs)
	_ = t.cold.Scan(from, to, func(key, _ []byte) bool { // a row that remains matches no later checksum
		t.stubRows.set(key, nil)
		return true
	})
}

// scanGaps calls fn for the rows of the unfinished tasks that no stub row covers, until it fails.
func (t *Tasks) scanGaps(fn func(key, value []byte) error) error {
	scan := func(from, to []byte) (bad error) {
		err := t.cold.Scan(from, to, func(key, value []byte) bool {
			bad = fn(key, value)
			return bad == nil
		})
		return cmp.Or(err, bad)
	}
	from, to := prefixRange(prefixOpen)
	var last shard.TaskID
	for _, r := range t.stubRows.ranges {
		if r.after != last {
			if err := scan(from, openKey(successor(r.after))); err != nil {
				return err
			}
		}
		last = r.last
		from = openKey(successor(last))
	}
	return scan(from, to)
}
