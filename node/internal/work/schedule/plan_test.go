package schedule

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/chaos/testseed"
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

const (
	start = 1_800_000_000 // a full hour
	year  = 365 * day
)

// bench runs one schedule without a cluster.
type bench struct {
	*schedule
	progress
	at    situation
	busy  bool
	fired []int64 // relative to start
}

func newBench(t *testing.T, expression, overlap, missed string) *bench {
	s := &schedule{definition: definition{timing: timing{expression, "UTC", start}, Overlap: overlap, Missed: missed, Generation: 1, Created: start}}
	var e *api.Error
	if s.times, s.zone, e = s.parse(); e != nil {
		t.Fatal(e)
	}
	b := &bench{schedule: s}
	b.at = situation{uptime: day, unfinished: func(ledger.TaskID) bool { return b.busy }}
	return b
}

// run commits plans at a time after start until nothing is left to do, and returns the times that fired.
func (b *bench) run(after int64) []int64 {
	before := len(b.fired)
	for b.at.now = start + after; ; {
		p := b.plan(b.progress, b.at)
		if p.fire != 0 {
			b.fired, p = append(b.fired, p.fire-start), p.fired(ledger.NewTaskID(1, 1, uint64(p.fire)))
		}
		if !p.changed {
			return b.fired[before:]
		}
		b.progress = p.progress
	}
}

func (b *bench) expect(t *testing.T, after int64, want ...int64) {
	t.Helper()
	if got := b.run(after); !slices.Equal(got, want) {
		t.Fatalf("at %d: fired %v, want %v; %+v", after, got, want, b.progress)
	}
}

func TestMissedPolicies(t *testing.T) {
	for missed, want := range map[string][]int64{api.MissedLast: {300}, api.MissedAll: {120, 180, 240, 300}, api.MissedNone: nil} {
		b := newBench(t, "* * * * *", api.OverlapSkip, missed)
		b.expect(t, 59)
		b.expect(t, 60+lateLimit, 60)
		b.expect(t, 340, want...)
		b.expect(t, 360, 360)
		if n := b.Counts; n.Fired+n.Skipped != 6 {
			t.Errorf("%s: %+v", missed, n)
		}
	}
	b := newBench(t, "* * * * *", api.OverlapSkip, api.MissedNone)
	b.at.uptime = 2
	b.expect(t, 65) // the cluster was down at 60
}

func TestOverlap(t *testing.T) {
	b := newBench(t, "* * * * *", api.OverlapSkip, api.MissedAll)
	b.busy = true
	b.expect(t, 60, 60)
	b.expect(t, 120)
	b.expect(t, 180)
	if e := b.Recent[0]; e.Count != 2 || e.First != start+120 || e.Reason != api.SkipOverlap || e.TaskID != b.Recent[1].TaskID {
		t.Errorf("%+v", b.Recent)
	}
	// A catch-up waits for each of its own tasks instead of skipping the next.
	b.busy, b.at.now = false, start+400
	b.progress = b.plan(b.progress, b.at).fired(ledger.TaskID{1}).progress
	b.busy = true
	b.expect(t, 401)
	b.busy = false
	b.expect(t, 402, 300, 360)
}

func TestJumpOfYears(t *testing.T) {
	for missed, want := range map[string]int{api.MissedLast: 1, api.MissedAll: api.MaxScheduleCatchUp, api.MissedNone: 1} {
		b := newBench(t, "* * * * * *", api.OverlapAllow, missed)
		b.expect(t, 1, 1)
		if got := b.run(5 * year); len(got) != want {
			t.Errorf("%s fired %d times", missed, len(got))
		}
		b.expect(t, 2, 2) // the clock was corrected
		b.expect(t, 3, 3)
		b.run(5*year - clockSlack - 1)
		b.expect(t, 5*year)
		b.expect(t, 5*year+1, 5*year+1)
	}
	b := newBench(t, "* * * * *", api.OverlapAllow, api.MissedLast)
	b.run(0)
	b.expect(t, -year) // it was created under a wrong clock
	b.expect(t, -year+60, -year+60)
}

func TestNoTimeFiresTwiceUnderAnyClock(t *testing.T) {
	for seed := range uint64(60) {
		rng := testseed.Rand(seed, 0)
		b := newBench(t, "*/10 * * * *", api.OverlapAllow, []string{api.MissedLast, api.MissedAll, api.MissedNone}[seed%3])
		now := int64(0)
		for range 200 {
			switch rng.IntN(12) {
			case 0:
				now += rng.Int64N(6*day) - 3*day
			case 1:
				now += rng.Int64N(7200) - 3600
			case 2:
				b.schedule.Resumed = start + now
			case 3:
				b.Replaced, b.timing.Since = new(b.timing), start+now
			default:
				now += 600
			}
			b.run(now)
		}
		if unique := slices.Compact(slices.Sorted(slices.Values(b.fired))); len(unique) != len(b.fired) || len(unique) == 0 && b.Missed != api.MissedNone {
			t.Fatalf("seed %d: %d firings of %d times", seed, len(b.fired), len(unique))
		}
	}
}

func TestSkippedTimesHaveTheirReason(t *testing.T) {
	b := newBench(t, "* * * * *", api.OverlapAllow, api.MissedAll)
	b.Paused = true
	b.expect(t, 130)
	b.Paused, b.schedule.Resumed = false, start+130
	b.expect(t, 180, 180)
	b.Replaced, b.timing = new(b.timing), timing{"@hourly", "UTC", start + 250}
	b.times, _, _ = b.parse()
	b.expect(t, 250)
	b.at.cluster = "restored"
	b.expect(t, 7300)
	b.expect(t, 10800, 10800)
	var got []string
	for _, e := range slices.Backward(b.Recent) {
		got = append(got, e.Reason+strings.Repeat("+", int(e.Count)))
	}
	if want := "paused++ + changed+ restored++ +"; strings.Join(got, " ") != want {
		t.Errorf("%v, want %s", got, want)
	}
}

func TestFullHistoryFitsIntoCursor(t *testing.T) {
	p := &plan{now: start}
	for i := range 2 * api.MaxRecentFirings {
		p.fire = start + int64(i)
		p = p.rejected(&api.Error{Code: strings.Repeat("c", 40+i), Detail: strings.Repeat("<", 9000)})
	}
	if state, _ := json.Marshal(p.progress); len(p.Recent) != api.MaxRecentFirings || len(state) > ledger.MaxScheduleStateBytes {
		t.Errorf("%d entries in %d bytes", len(p.Recent), len(state))
	}
}

func TestTimesOfALostHistoryDoNotFireAgain(t *testing.T) {
	b := newBench(t, "* * * * *", api.OverlapAllow, api.MissedAll)
	b.expect(t, 60, 60)
	b.at.lostUntil = start + 200
	b.expect(t, 250, 240)
}

// The clock is ahead, then corrected for a restore, and then ahead again.
func TestSkipsOnBothSidesOfAHoleStayApart(t *testing.T) {
	b := newBench(t, "* * * * *", api.OverlapAllow, api.MissedLast)
	b.expect(t, 60, 60)
	b.expect(t, 3600, 3600)
	b.at.cluster = "restored"
	b.at.lostUntil = start + 3670
	b.expect(t, 190)
	b.expect(t, 3680)
	b.expect(t, 240, 240)
	want := []int64{start + 120, start + 180, start + 3660}
	if got := b.unreviewed(b.restoredSpans(), allTimes, 100); !slices.Equal(got, want) {
		t.Errorf("the restore has skipped %v, want %v", got, want)
	}
}

func TestNoFiredTimeIsReportedAsSkippedUnderAnyClock(t *testing.T) {
	reported := 0
	for seed := range uint64(60) {
		rng := testseed.Rand(seed, 0)
		b := newBench(t, "*/10 * * * *", api.OverlapAllow, []string{api.MissedLast, api.MissedAll, api.MissedNone}[seed%3])
		now := int64(0)
		for range 100 {
			switch rng.IntN(8) {
			case 0, 1:
				now += rng.Int64N(day) - day/2
			case 2:
				b.schedule.Resumed = start + now
			default:
				now += 600
			}
			if rng.IntN(4) == 0 {
				b.at.cluster += "+"
				b.at.lostUntil = start + now + rng.Int64N(3600)
			}
			b.run(now)
			for _, x := range b.restoredSpans() {
				reported++
				if i := slices.IndexFunc(b.fired, func(at int64) bool { return x.contains(start + at) }); i >= 0 {
					t.Fatalf("seed %d: %d has fired, but a restore is said to have skipped %v", seed, start+b.fired[i], x)
				}
			}
		}
	}
	if reported == 0 {
		t.Error("no restore has skipped a time")
	}
}
