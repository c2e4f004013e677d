package trust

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
		s     inputs
		said  []ledger.Opinion
		met   int
		want  float64
		level string
	}{
		{name: "newcomer", want: .6, level: api.LevelReliable},
		{name: "good", s: inputs{Tally: Tally{Completed: 200}, up: 1e6, watched: 1e6}, want: .994, level: api.LevelTrusted},
		{name: "fails half", s: inputs{Tally: Tally{Completed: 100, Failed: 100}, up: 1e6, watched: 1e6}, want: .502, level: api.LevelLearning},
		{name: "pitfalls, uptime and ratings do not make up for failures", s: inputs{Tally: Tally{Failed: 3}, up: 1e6, watched: 1e6}, met: 10,
			said: []ledger.Opinion{{From: "b", Rating: 500}}, want: .343, level: api.LevelUntrusted},
		{name: "evidence counts instead of the counts", s: inputs{Tally: Tally{Completed: 57}, results: &Weights{2, 55}}, want: .072, level: api.LevelUntrusted},
		{name: "always lost", s: inputs{Tally: Tally{Lost: 100}, watched: 1e6}, want: .016, level: api.LevelUntrusted},
		{name: "rated badly", s: inputs{Tally: Tally{Completed: 200}, up: 1e6, watched: 1e6}, said: []ledger.Opinion{{From: "b", Rating: 100}, {From: "c", Rating: 300}}, want: .846, level: api.LevelTrusted},
		{name: "claims count nothing", said: []ledger.Opinion{{From: "a", Claims: []byte(`{"success_rate":1}`)}}, want: .6, level: api.LevelReliable},
		{name: "one pitfall lowers nothing", met: 1, want: .6, level: api.LevelReliable},
		{name: "many pitfalls help", met: 12, want: .723, level: api.LevelReliable},
	} {
		c.s.hear(c.said)
		c.s.pitfalls = c.met
		if got := c.s.score(); math.Abs(got-c.want) > .0015 || levelOf(got) != c.level {
			t.Errorf("%s: %v, %s; want %v, %s", c.name, got, levelOf(got), c.want, c.level)
		}
	}
}

// The tier never contradicts the level: an agent that reports only failures is not "high".
func TestTierFollowsLevel(t *testing.T) {
	for tally, want := range map[Tally][2]string{
		{}:                         {api.TrustUnproven, api.LevelReliable},
		{Completed: 19}:            {api.TrustUnproven, api.LevelTrusted},
		{Completed: 20}:            {api.TrustHigh, api.LevelTrusted},
		{Completed: 15, Failed: 5}: {api.TrustFair, api.LevelReliable},
		{Completed: 10, Lost: 10}:  {api.TrustLow, api.LevelLearning},
		{Failed: 25}:               {api.TrustLow, api.LevelUntrusted},
	} {
		s := inputs{Tally: tally}.score()
		if got := [2]string{tierOf(tally, s), levelOf(s)}; got != want {
			t.Errorf("%+v with score %g: %v, want %v", tally, s, got, want)
		}
	}
}

// A day without a stored score repeats the previous one, for at most 30 past days.
func TestDaysAreBounded(t *testing.T) {
	days := daysOf([]ledger.DayScore{{Day: 1, Score: 100}, {Day: 38, Score: 200}}, 40, .3)
	if len(days) != ledger.MaxScoreDays+1 || days[0].Date != "1970-01-11" || days[27].Score != .1 || days[28].Score != .2 || days[29].Score != .2 || days[30].Score != .3 {
		t.Errorf("%+v", days)
	}
}
