package raftstore

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"
)

// A compaction fails if it reads a damaged block, and a store without peers keeps that block. Callers therefore
// continue with their other ranges after ErrCorrupt.

// damageRetryInterval is how long a range is left alone after its compaction met damage.
const damageRetryInterval = time.Hour

// blockedRanges remembers those ranges, because each attempt rewrites the rows before the damage.
type blockedRanges struct {
	mu    sync.Mutex
	since map[[2]string]time.Time
}

func (b *blockedRanges) has(bounds [2]string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	at, found := b.since[bounds]
	return found && time.Since(at) < damageRetryInterval
}

func (b *blockedRanges) add(bounds [2]string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.since == nil {
		b.since = map[[2]string]time.Time{}
	}
	maps.DeleteFunc(b.since, func(_ [2]string, at time.Time) bool { return time.Since(at) >= damageRetryInterval })
	b.since[bounds] = time.Now()
}

// compact compacts a key range. It returns ErrCorrupt if damage prevents that. The caller must hold d.life.
func (d *stateDB) compact(ctx context.Context, first, end []byte) error {
	bounds := [2]string{string(first), string(end)}
	if d.blocked.has(bounds) {
		return ErrCorrupt
	}
	err := readError(d.db.Compact(ctx, first, end, false))
	if errors.Is(err, ErrCorrupt) {
		d.blocked.add(bounds)
	}
	return err
}
