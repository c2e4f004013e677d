package ledger

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
)

const kindClockStep kind = 226

// MaxClockSteps limits the steps that the control shard stores. A new one replaces the shortest.
const MaxClockSteps = 64

// ClockStep moves a shard's ledger time forward to ToMillis, after a clock correction or a suspend. The
// skipped time does not count against durations that are running, because their holders measure them with
// their own clocks: reservations, fleet leader terms, message lifetimes, retry delays and the time for which a
// former holder may still perform an effect. Submitted deadlines and start times stay as they are.
//
// The leader proposes it in an entry that has the time before the step. A repeated command has no effect.
// Since format 3.
type ClockStep struct{ ToMillis int64 }

func (*ClockStep) kind() kind { return kindClockStep }

// Append implements Command.
func (c *ClockStep) Append(dst []byte) []byte {
	return appendInt(appendHead(dst, kindClockStep), c.ToMillis)
}

func (c *ClockStep) read(r *reader) { c.ToMillis = r.int() }

// SkippedTime is an interval of ledger time that a [ClockStep] skipped.
type SkippedTime struct{ FromMillis, ToMillis int64 }

// Millis returns the length of the interval.
func (s SkippedTime) Millis() int64 { return s.ToMillis - s.FromMillis }

// postpone adds the skipped time to an expiry that has not passed, and reports whether it did.
func (s SkippedTime) postpone(end *int64) bool {
	if *end <= s.FromMillis {
		return false
	}
	*end += s.Millis()
	return true
}

func (s SkippedTime) detail() string {
	return fmt.Sprintf("the clock moved forward by %d ms", s.Millis())
}

func (s *SkippedTime) key() string {
	return string(binary.BigEndian.AppendUint64(nil, uint64(s.ToMillis)))
}

func (s *SkippedTime) append(dst []byte) []byte {
	return appendInt(appendInt(dst, s.FromMillis), s.ToMillis)
}

func (s *SkippedTime) read(r *reader) { s.FromMillis, s.ToMillis = r.int(), r.int() }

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

func (t *Tasks) clockStep(x *ClockStep) Outcome {
	step := SkippedTime{t.now, x.ToMillis}
	if step.ToMillis <= step.FromMillis {
		return Outcome{Replayed: true}
	}
	t.now = step.ToMillis
	t.postponeReservations(step)
	t.postponeMessages(step)
	t.postponeTasks(step)
	t.rec = Record{Verb: VerbClockStep, Index: t.index, TimeMillis: t.now, Detail: step.detail()}
	t.journal.write(&t.rec)
	return Outcome{}
}

// postponeReservations preserves the order of the expiry heap, so the heap needs no repair.
func (t *Tasks) postponeReservations(step SkippedTime) {
	all := slices.Clone(t.booked.ends)
	slices.SortFunc(all, func(a, b *booking) int { return a.ID.Compare(b.ID) }) // the heap's layout differs between replicas
	for _, b := range all {
		if step.postpone(&b.EndMillis) {
			t.touchBooking(b)
		}
	}
}

func (t *Tasks) postponeMessages(step SkippedTime) {
	var sum uint64 // a sum, because map order is not deterministic
	for _, b := range t.mail.boxes {
		for i, old := range b.list {
			if m := *old; step.postpone(&m.EndMillis) { // copy: readers may hold the old message
				b.list[i], t.mail.changed = &m, append(t.mail.changed, m.Number)
				sum += mix(m.Number, uint64(m.EndMillis))
			}
		}
	}
	t.changes = mix(t.changes, sum)
}

func (t *Tasks) postponeTasks(step SkippedTime) {
	for w := t.order.from(TaskID{}); ; w.next() {
		it, ok := w.peek()
		if !ok {
			return
		}
		e := t.slab.at(it.place)
		if e.state.Terminal() {
			continue
		}
		byLedger := e.attempts > 0 || e.x != nil && !e.x.Of.IsZero() // a retry or a hook, rather than a submitted start time
		delayed := e.state == StateSubmitted && e.notBefore > step.FromMillis && byLedger
		if !delayed && (e.x == nil || max(e.x.Inquiry.ActiveMillis, e.x.Inquiry.RetryMillis) <= step.FromMillis) {
			continue
		}
		if e = t.entryForUpdate(it.place); e.x != nil {
			step.postpone(&e.x.Inquiry.ActiveMillis)
			step.postpone(&e.x.Inquiry.RetryMillis)
		}
		if t.touch(it.place, e); delayed {
			step.postpone(&e.notBefore)
			t.emitEvent(e, e.state, "", false)
		}
	}
}
