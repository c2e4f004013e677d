package eval

import (
	"encoding/json"
	"testing"

	"github.com/quorate/quorate/node/api"
)

func TestOutcomeStatesAPlainInequality(t *testing.T) {
	for scorer, want := range map[string]bool{scoreExact: true, scoreContains: false} {
		s := &scenario{cases: 1, options: Options{Scorer: scorer}}
		s.perform = func(_ int, task *api.Task) { answers(task, "a", false) }
		r, err := s.run(t)
		if err != nil {
			t.Fatal(err)
		}
		if len(r.Wrong) != 1 || r.Wrong[0].Unequal != want {
			t.Errorf("%s: the wrong results are %+v, want one with Unequal %t", scorer, r.Wrong, want)
		}
	}
}

func TestInequalityIsOnlyThatWithTheExpectedValue(t *testing.T) {
	one, two := json.RawMessage("1"), json.RawMessage("2")
	reworded := func(*answer) (bool, string) { return false, "it differs" }
	equal := func(*answer) (bool, string) { return true, "it differs" }
	for name, c := range map[string]struct {
		check     check
		threshold *float64
		want      bool
	}{
		"expected value": {check{Values: []json.RawMessage{one}, matchers: []matcher{reworded}}, nil, true},
		"other value":    {check{Values: []json.RawMessage{two}, matchers: []matcher{reworded}}, nil, false},
		"any of two":     {check{Values: []json.RawMessage{two, one}, matchers: []matcher{reworded, reworded}}, nil, false},
		"negated":        {check{Values: []json.RawMessage{one}, matchers: []matcher{equal}, Not: true}, nil, false},
		"threshold":      {check{Values: []json.RawMessage{one}, matchers: []matcher{reworded}}, new(0.5), false},
	} {
		c.check.Type = scoreExact
		c.check.Weight = 1
		ok, wrong, err := new(Set).assess(&Case{Expect: one, checks: []check{c.check}, threshold: c.threshold}, json.RawMessage("3"), nil)
		if got := wrong.isInequalityWith(one); ok || err != nil || got != c.want {
			t.Errorf("%s: correct: %t, inequality: %t, error: %v; want a wrong result with inequality %t", name, ok, got, err, c.want)
		}
	}
}
