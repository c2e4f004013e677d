package agents

import (
	"math"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

// Unmeasured components are excluded from the score. A new agent starts at the seed, and a
// successful agent earns trust without ratings or pitfalls.
func TestScore(t *testing.T) {
	for _, c := range []struct {
		name  string
		s     trustInputs
		said  []ledger.Opinion
		met   int
		want  float64
		level string
	}{
		{name: "newcomer", want: .6, level: api.LevelReliable},
		{name: "good", s: trustInputs{tally: tally{Completed: 200}, watch: watch{1e6, 1e6}}, want: .994, level: api.LevelTrusted},
		{name: "fails half", s: trustInputs{tally: tally{Completed: 100, Failed: 100}, watch: watch{1e6, 1e6}}, want: .668, level: api.LevelReliable},
		{name: "always lost", s: trustInputs{tally: tally{Lost: 100}, watch: watch{0, 1e6}}, want: .016, level: api.LevelUntrusted},
		{name: "rated badly", s: trustInputs{tally: tally{Completed: 200}, watch: watch{1e6, 1e6}}, said: []ledger.Opinion{{From: "b", Rating: 100}, {From: "c", Rating: 300}}, want: .846, level: api.LevelTrusted},
		{name: "claims count nothing", said: []ledger.Opinion{{From: "a", Claims: []byte(`{"success_rate":1}`)}}, want: .6, level: api.LevelReliable},
		{name: "one pitfall lowers nothing", met: 1, want: .6, level: api.LevelReliable},
		{name: "many pitfalls help", met: 12, want: .723, level: api.LevelReliable},
	} {
		c.s.hear(&feedback{of: map[string][]ledger.Opinion{"a": c.said}, pitfalls: map[string]int{"a": c.met}}, "a")
		if got := score(c.s.parts()); math.Abs(got-c.want) > .0015 || levelOf(got) != c.level {
			t.Errorf("%s: %v, %s; want %v, %s", c.name, got, levelOf(got), c.want, c.level)
		}
	}
}

// After 40 days of scores, only the last 30 are kept.
func TestDaysAreBounded(t *testing.T) {
	var days []dayScores
	for i := range int64(40) {
		days = withDay(days, dayScores{Day: i})
	}
	if len(days) != maxDays || days[0].Day != 10 || days[maxDays-1].Day != 39 {
		t.Errorf("%+v", days)
	}
}
