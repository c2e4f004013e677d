package raftstore

import (
	"context"
	"errors"
)

// KeyRange is the keys of a shard from First through Last. It is an alias, like [KV].
type KeyRange = struct{ First, Last []byte }

// DescendingKind is the first key byte for large rows whose keys descend with time. The store lays such rows out so
// that neither new rows nor deletions cause them to be rewritten. The only keys that may sort after them
// are those of derived rows; see derived_rows.go.
const DescendingKind = 'z'

// reclaimer compacts the key ranges that a shard's state machine has emptied. Pebble does not know
// that a few small deletions cover large values, and would keep those on disk until unrelated writes
// cause a compaction. The shard's goroutine owns this state.
type reclaimer struct {
	queue   []KeyRange
	running bool
}

// maxReclaimRanges limits the queue. Further ranges are left to ordinary compactions.
const maxReclaimRanges = 1 << 16

// reclaim queues ranges whose deletions are in the state, and starts a compaction unless one is running.
func (s *shard) reclaim(ranges []KeyRange) {
	r := &s.reclaimer
	r.queue = append(r.queue, ranges[:min(len(ranges), maxReclaimRanges-len(r.queue))]...)
	if r.running || len(r.queue) == 0 || s.stopping {
		return
	}
	ranges, r.queue, r.running = r.queue, nil, true
	s.background(func() {
		err := s.env.state.compactRanges(s.env.ctx, s.id, ranges)
		if err != nil && s.env.ctx.Err() == nil && !errors.Is(err, ErrStopped) {
			s.env.log.Warn("raftstore: cannot reclaim the space of deleted rows", "layer", "L5", "shard", s.id, "error", err)
		}
		s.mail.call(func() {
			r.running = false
			s.reclaim(nil)
		})
	})
}

func (d *stateDB) compactRanges(ctx context.Context, shard uint32, ranges []KeyRange) error {
	d.life.RLock()
	defer d.life.RUnlock()
	for _, r := range ranges {
		if d.life.closed || ctx.Err() != nil {
			return ErrStopped
		}
		if err := d.compact(ctx, stateKey(shard, r.First), append(stateKey(shard, r.Last), 0)); err != nil && !errors.Is(err, ErrCorrupt) {
			return err
		}
	}
	return nil
}
