package cron

import (
	"math"
	"math/bits"
	"time"

	robfig "github.com/robfig/cron/v3"
)

// Never is later than every time.
const Never = math.MaxInt64

const (
	day        = 24 * 60 * 60
	searchDays = 8*366 + 1 // the longest wait for a 29 February
	star       = 1 << 63   // the library's mark on a field that is a plain *
	allHours   = 1<<24 - 1
)

// Times is an endless, ascending sequence of times.
type Times struct {
	sets *robfig.SpecSchedule // nil for @every
	zone *time.Location

	every, anchor int64
}

// Next returns the first time after t.
func (c *Times) Next(t int64) int64 {
	if c.sets == nil {
		return t + c.every - ((t-c.anchor)%c.every+c.every)%c.every
	}
	fixed := c.sets.Hour&allHours != allHours
	for from := t + 1; from < t+2*searchDays*day; { // each round searches one period of constant offset
		local := time.Unix(from, 0).In(c.zone)
		offset, start, end := c.offset(from), int64(math.MinInt64), int64(Never)
		since, until := local.ZoneBounds()
		if !until.IsZero() {
			end = until.Unix()
		}
		if end <= from { // package time ends a leap year's last period a day early
			end = from + 3600
		}
		wall := from + offset
		if !since.IsZero() && fixed {
			start = since.Unix()
			before := start + c.offset(start-1) // the local time at which the clocks were changed
			if from == start && c.nextWall(before-1) < wall {
				return start
			}
			wall = max(wall, before)
		}
		next := c.nextWall(wall - 1)
		if next == Never {
			break
		}
		if next-offset < end {
			return next - offset
		}
		from = end
	}
	return Never
}

func (c *Times) offset(t int64) int64 {
	_, seconds := time.Unix(t, 0).In(c.zone).Zone()
	return int64(seconds)
}

// nextWall returns the first match after t, where both are local times that are written as if they were UTC.
func (c *Times) nextWall(t int64) int64 {
	t++
	from := (t%day + day) % day
	for midnight := t - from; midnight < t+searchDays*day; midnight, from = midnight+day, 0 {
		if c.matchesDay(time.Unix(midnight, 0).UTC()) {
			if at, ok := c.timeOfDay(int(from)); ok {
				return midnight + int64(at)
			}
		}
	}
	return Never
}

func (c *Times) matchesDay(t time.Time) bool {
	_, month, date := t.Date()
	s := c.sets
	byDate, byWeekday := s.Dom>>date&1 != 0, s.Dow>>t.Weekday()&1 != 0
	if (s.Dom|s.Dow)&star != 0 {
		return s.Month>>month&1 != 0 && byDate && byWeekday
	}
	return s.Month>>month&1 != 0 && (byDate || byWeekday)
}

// timeOfDay returns the first matching second of a day that is not before from.
func (c *Times) timeOfDay(from int) (int, bool) {
	first := func(set uint64, least int) int { return bits.TrailingZeros64(set >> least << least) }
	for from < day {
		h, m, s := from/3600, from/60%60, from%60
		switch hour, minute, second := first(c.sets.Hour, h), first(c.sets.Minute, m), first(c.sets.Second, s); {
		case hour != h:
			from = hour * 3600
		case minute != m:
			from = h*3600 + min(minute, 60)*60
		case second != s:
			from += min(second, 60) - s
		default:
			return from, true
		}
	}
	return 0, false
}

// Count returns the number of times in (after, through], but at most limit.
func (c *Times) Count(after, through int64, limit int) (n int) {
	for t := c.Next(after); t <= through && n < limit; t = c.Next(t) {
		n++
	}
	return n
}

// Last returns the nth last time in (after, through], or the first if there are fewer. The interval must
// contain a time. The cost depends on n, not on the number of times.
func (c *Times) Last(after, through int64, n int) int64 {
	first := c.Next(after)
	if c.Count(first, through, n) < n {
		return first
	}
	at := c.last(first, through)
	for step := int64(1); n > 1; n-- {
		earlier := at - step // most sequences are regular
		if c.Next(earlier-1) != earlier || c.Next(earlier) != at {
			earlier = c.last(first, at-1)
		}
		at, step = earlier, at-earlier
	}
	return at
}

// last returns the last time up to through by bisection, given one such time.
func (c *Times) last(known, through int64) int64 {
	for known < through {
		middle := known + (through-known)/2
		if next := c.Next(middle); next <= through {
			known = next
		} else {
			through = middle
		}
	}
	return known
}
