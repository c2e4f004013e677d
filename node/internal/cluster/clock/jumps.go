package clock

import (
	"cmp"
	"slices"
)

const maxJumps = 64 // jumps retained; a new one replaces the shortest

// jump is an interval of ledger time, in ms, that was skipped rather than lived through.
type jump struct {
	from, to int64
	atStart  bool // it lies before the start of this process, so it may be downtime
}

func (j jump) millis() int64 { return j.to - j.from }

func (j jump) negligible() bool {
	return j.millis() < Tolerance || j.atStart && j.millis() <= maxDowntime
}

// significant sorts a list and removes its negligible jumps.
func significant(list []jump) []jump {
	list = slices.DeleteFunc(list, jump.negligible)
	if len(list) > maxJumps {
		shortest := slices.Index(list, slices.MinFunc(list, func(a, b jump) int { return cmp.Compare(a.millis(), b.millis()) }))
		list = slices.Delete(list, shortest, shortest+1)
	}
	slices.SortFunc(list, func(a, b jump) int { return cmp.Compare(a.to, b.to) })
	return list
}

// merged returns a copy of a list with j, which absorbs the jumps that it overlaps.
func merged(list []jump, j jump) (rest []jump) {
	for _, old := range list {
		if old.to < j.from || old.from > j.to {
			rest = append(rest, old)
		} else {
			j = jump{min(j.from, old.from), max(j.to, old.to), j.atStart && old.atStart}
		}
	}
	return append(rest, j)
}

// setJumps stores the significant jumps of a list. The caller must hold mu, as for the next four methods.
func (c *Clock) setJumps(list []jump) {
	c.mu.jumps = significant(list)
	end := int64(0)
	if n := len(c.mu.jumps); n > 0 {
		end = c.mu.jumps[n-1].to
	}
	c.jumpEnd.Store(end)
}

func (c *Clock) addJump(j jump) {
	if !j.negligible() {
		c.setJumps(merged(c.mu.jumps, j))
	}
}

// allJumps returns the union of the jumps and the steps.
func (c *Clock) allJumps() []jump {
	all := slices.Clone(c.mu.jumps)
	for _, step := range c.mu.steps {
		covers := func(j jump) bool { return j.from <= step.from && step.to <= j.to }
		if !slices.ContainsFunc(all, covers) {
			all = merged(all, step)
		}
	}
	return significant(all)
}

// shortenJumps takes note of a timestamp inside a jump, which shows that the cluster did not skip the time before it.
func (c *Clock) shortenJumps(millis int64) {
	for i, j := range c.mu.jumps {
		if j.from < millis && millis < j.to-Tolerance {
			c.mu.jumps[i].from = millis
		}
	}
	c.setJumps(c.mu.jumps)
}

// cutJumps discards the jumps, or their parts, that ledger time has gone back over.
func (c *Clock) cutJumps(now int64) {
	for i, j := range c.mu.jumps {
		c.mu.jumps[i].to = min(j.to, now)
	}
	c.setJumps(c.mu.jumps)
}

// RecordStep records an interval that a shard has skipped. Call it before [Clock.Observe] for the same entry.
func (c *Clock) RecordStep(fromMillis, toMillis int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	step := jump{from: fromMillis, to: toMillis}
	c.addJump(step)
	c.mu.steps = significant(merged(c.mu.steps, step))
}

// skipped reports whether a time lies inside a jump.
func (c *Clock) skipped(millis int64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.ContainsFunc(c.allJumps(), func(j jump) bool { return j.from-Tolerance <= millis && millis < j.to })
}

// Pending returns the length in ms of the jumps that a shard with the given time has not made yet.
func (c *Clock) Pending(shardMillis int64) (sum int64) {
	if shardMillis >= c.jumpEnd.Load() {
		return 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, j := range c.mu.jumps {
		if shardMillis < j.to-Tolerance && j.to-Tolerance < c.Now().UnixMilli() {
			sum += j.millis()
		}
	}
	return sum
}

// Timestamp returns the time for the next entry of a shard with the given time: ledger time without the pending
// jumps.
func (c *Clock) Timestamp(shardMillis int64) int64 {
	now := c.Now().UnixMilli() // read first: a concurrent jump then makes the result early, never late
	return now - c.Pending(shardMillis)
}

// RecentJumps returns how far ledger time jumped forward during the last millis milliseconds of running
// time. Callers extend retention periods by this amount.
func (c *Clock) RecentJumps(millis int64) (sum int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	began := c.Now().UnixMilli() - millis
	for _, j := range slices.Backward(c.allJumps()) {
		if j.to >= began-sum {
			sum += j.millis()
		}
	}
	return sum
}
