package ledger

import (
	"fmt"
	"strings"
)

const (
	minuteMillis = 60_000
	nano         = 1_000_000_000 // MeterNano units per currency unit
	foreverSpan  = 1 << 62       // window length of a meter that never resets
)

// Meter is a quantity that a budget limits. The values are part of the encoding.
type Meter uint8

// The meters of [Budget.Limits].
const (
	MeterCalls  Meter = iota + 1 // calls per minute
	MeterTokens                  // tokens per day
	MeterNano                    // cost per day, in billionths of a currency unit
	MeterOpen                    // concurrent calls
	meterEnd
)

// The meters of [BudgetExtension.Limits], since Format3.
const (
	MeterMonthTokens Meter = meterEnd + iota // tokens per calendar month
	MeterMonthNano                           // cost per calendar month
	MeterTaskTokens                          // tokens per task, with its descendants
	MeterTaskNano                            // cost per task, with its descendants

	LastMeter = MeterTaskNano
)

// NumMeters is the length of [Budget.Limits]; index 0 is unused.
const NumMeters = int(meterEnd)

func (m Meter) String() string {
	return word([]string{"", "calls a minute", "tokens a day", "money a day", "calls at a time", "tokens a month", "money a month", "tokens a task", "money a task"}, uint8(m))
}

// Money reports whether the meter counts billionths of a currency unit.
func (m Meter) Money() bool { return m == MeterNano || m == MeterMonthNano || m == MeterTaskNano }

// Tokens reports whether the meter counts model tokens.
func (m Meter) Tokens() bool {
	return m == MeterTokens || m == MeterMonthTokens || m == MeterTaskTokens
}

// PerTask reports whether the meter counts the usage of a task and its descendants.
func (m Meter) PerTask() bool { return m == MeterTaskTokens || m == MeterTaskNano }

// Resets reports whether the meter starts again at the end of each window.
func (m Meter) Resets() bool { return m.Period() != foreverSpan }

func (m Meter) monthly() bool { return m == MeterMonthTokens || m == MeterMonthNano }

// Amount formats n with the meter's unit. For money, n is in billionths.
func (m Meter) Amount(n uint64) string {
	if m.Money() {
		return moneyText(n) + " " + m.String()
	}
	return fmt.Sprint(n) + " " + m.String()
}

func moneyText(n uint64) string {
	return strings.TrimRight(strings.TrimRight(fmt.Sprintf("%d.%09d", n/nano, n%nano), "0"), ".")
}

// Window returns the number of the minute, day or month (UTC) that contains a ledger time. It is
// always 0 for a meter that never resets.
func (m Meter) Window(millis int64) int64 {
	if !m.monthly() {
		return millis / m.Period()
	}
	month := millis / dayMillis * 4800 / 146097 // 400 years have 4,800 months and 146,097 days
	for monthStart(month) > millis {
		month--
	}
	for monthStart(month+1) <= millis {
		month++
	}
	return month
}

// End returns the ledger time at which a window ends.
func (m Meter) End(window int64) int64 {
	if m.monthly() {
		return monthStart(window + 1)
	}
	return (window + 1) * m.Period()
}

// monthStart returns the start of a month, counted from January 1970, in Unix milliseconds.
func monthStart(month int64) int64 {
	month += 1970*12 - 2 // years start in March, so that a leap day is the last day
	year, inYear := month/12, month%12
	const daysTo1970 = 719468
	return (year*365 + year/4 - year/100 + year/400 + (153*inYear+2)/5 - daysTo1970) * dayMillis
}

// Period returns the window length in milliseconds. For a month, it is the longest length.
func (m Meter) Period() int64 {
	switch {
	case m == MeterCalls:
		return minuteMillis
	case m == MeterOpen || m.PerTask():
		return foreverSpan
	case m.monthly():
		return 31 * dayMillis
	}
	return dayMillis
}
