package ledger

import (
	"cmp"
	"slices"
)

// MaxClockSteps limits the steps that the control shard stores. A new one replaces the shortest.
const MaxClockSteps = 64

// SkippedTimes returns the intervals that clock steps skipped, oldest first.
func (c *Control) SkippedTimes() []SkippedTime { return c.skipped.values() }

func (c *Control) clockStep(x *ClockStep) Outcome {
	step := SkippedTime{c.now, x.ToMillis}
	if step.ToMillis <= step.FromMillis {
		return Outcome{Replayed: true}
	}
	c.now = step.ToMillis
	for _, old := range slices.Clone(c.leaderships.rows) {
		if l := c.leadership(old.Fleet); step.postpone(&l.EndMillis) || step.postpone(&l.ElectMillis) {
			c.putLeadership(l)
		}
	}
	if c.skipped.put(&step); len(c.skipped.rows) > MaxClockSteps {
		c.skipped.remove(slices.MinFunc(c.skipped.rows, func(a, b *SkippedTime) int { return cmp.Compare(a.Millis(), b.Millis()) }).key())
	}
	c.record(Record{Verb: VerbClockStep, Detail: step.detail()})
	return Outcome{}
}
