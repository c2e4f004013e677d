package ledger

import (
	"encoding/binary"
	"fmt"
)

const kindClockStep kind = 226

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
