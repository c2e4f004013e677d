package task

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// MaintainIndex does one short step of work on the index of [Tasks.Find], and reports whether more remains. It builds
// the index after Restore, and rebuilds the parts that evictions have thinned. Above maxBytes, it drops the names
// of the oldest tasks, which a search by name then scans. It also builds the stub rows of an idle shard; see
// [Tasks.HasUnsavedStubs]. It requires exclusive access.
func (t *Tasks) MaintainIndex(maxBytes int64) (more bool, err error) {
	if t.buildStubRows() {
		return true, nil
	}
	s := &t.summaries
	i := slices.IndexFunc(s.segments, func(g *segment) bool { return !g.built })
	if i < 0 {
		s.shrink(maxBytes)
		i = slices.IndexFunc(s.segments, s.needsRebuild)
		if i >= 0 {
			s.discard(i)
		}
		return i >= 0, nil
	}
	segments := len(s.segments)
	if err := t.buildBlock(i); err != nil {
		return false, err
	}
	if len(s.segments) > segments {
		s.shrink(maxBytes)
	}
	return true, nil
}

// maxBlockGrowth is the multiple of blockTasks above which a block is split, as after an ID from a clock that ran ahead.
const maxBlockGrowth = 16

func (s *summaries) needsRebuild(g *segment) bool {
	tasks := 0
	for i := range g.blocks {
		if g.blocks[i].tasks > maxBlockGrowth*s.blockTasks {
			return true
		}
		tasks += g.blocks[i].tasks
	}
	return g.evicted > tasks
}

// buildBlock moves the first tasks of the first unbuilt segment, which is at i, to the end of the segment before it.
// Sparse segments merge in this way.
func (t *Tasks) buildBlock(i int) error {
	s := &t.summaries
	ids := s.rangeOf(i, 0)
	if i == 0 {
		s.segments = slices.Insert(s.segments, 0, newSegment(ids.after, true))
	} else {
		i = s.makeRoom(i-1, ids.after)
	}
	g := s.segments[i]
	b := blockBuilder{t: t, into: g}
	reader := t.newScan(&Query{After: ids.after, Before: ids.before}, false)
	reader.filter = &b
	reader.budget = s.blockTasks - g.blocks[len(g.blocks)-1].tasks
	page, err := reader.run()
	if err = cmp.Or(err, wrapCold(t.shard, b.readStubs())); err != nil {
		s.discard(i) // it has counted a part of the block
		page.More = false
	}
	if page.More {
		s.segments[i+1].blocks[0].after = page.Next
	} else {
		s.segments = slices.Delete(s.segments, i+1, i+2)
	}
	return err
}

// blockBuilder is a scanFilter that adds every task to the last block of a segment.
type blockBuilder struct {
	t     *Tasks
	into  *segment
	stubs []shard.TaskID
}

func (b *blockBuilder) add(e *entry, s status) {
	b.into.record(len(b.into.blocks)-1, e, 0, s)
	if e.id.Compare(b.t.summaries.newest) > 0 {
		b.t.summaries.newest = e.id
	}
}

func (b *blockBuilder) entry(e *entry) bool {
	b.add(e, e.summarized)
	return false
}

func (b *blockBuilder) row(w *row) bool {
	b.add(w.view(b.t.names), w.e.status(len(w.err) > 0))
	return false
}

func (b *blockBuilder) stub(x *stub) bool {
	b.stubs = append(b.stubs, x.ID)
	return false
}

// readStubs adds the paged-out tasks with one scan, which is several times faster than a read of each.
func (b *blockBuilder) readStubs() error {
	if len(b.stubs) == 0 {
		return nil
	}
	var w row
	var bad error
	missing := len(b.stubs)
	err := b.t.cold.Scan(openKey(b.stubs[0]), openKey(successor(b.stubs[len(b.stubs)-1])), func(key, value []byte) bool {
		if bad = checkRowKey(key); bad != nil {
			return false
		}
		if _, paged := slices.BinarySearchFunc(b.stubs, shard.TaskID(key[1:]), shard.TaskID.Compare); !paged {
			return true
		}
		missing--
		if bad = w.decode(shard.TaskID(key[1:]), value); bad == nil {
			b.row(&w)
		}
		return bad == nil
	})
	if bad == nil && missing > 0 {
		bad = fmt.Errorf("%d waiting tasks from %s on have no row: %w", missing, b.stubs[0], wire.ErrMalformed)
	}
	return cmp.Or(err, bad)
}

// Estimates of the memory of a segment's parts.
const (
	blockBytes = 72
	classBytes = 224
	tallyBytes = 160
)

func (s *summaries) bytes() (sum int64) {
	for _, g := range s.segments {
		sum += g.names.bytes() + int64(blockBytes*cap(g.blocks)+len(shard.TaskID{})*cap(g.failures))
		for i := range g.classes {
			sum += int64(classBytes + tallyBytes*len(g.classes[i].tallies))
		}
	}
	return sum
}

// shrink drops name tables, oldest first, until the index fits.
func (s *summaries) shrink(maxBytes int64) {
	excess := s.bytes() - maxBytes
	for _, g := range s.segments {
		if excess <= 0 {
			return
		}
		excess -= g.names.bytes()
		g.names = nameTable{dropped: true}
	}
}
