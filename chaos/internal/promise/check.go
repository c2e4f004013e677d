package promise

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/chaos/internal/tally"
)

// maxJournalEvents limits the events that a violation lists.
const maxJournalEvents = 40

// Violation is one broken rule.
type Violation struct {
	Rule   string
	TaskID string // empty if no response named the task
	Detail string // with the task's events, one a line
}

// Result is the outcome of a check.
type Result struct {
	Violations []Violation // ordered by key; at most one for each task and rule
	// Checks counts the promises under RulePromise, the pairs of an earlier and a later holder under RuleOnce, the effects
	// under RuleEffect, and the submitted tasks under RuleIncomplete.
	Checks map[string]int
	// Rules counts the checks of every rule, as package tally does.
	Rules map[string]int
}

// Check compares the history of each task with the model. The clients must have stopped.
func (h *History) Check() Result {
	result := Result{Checks: map[string]int{}}
	checks := tally.New("promise", RulePromise, RuleRevoked, RuleOnce, RuleStale, RuleEffect, RuleIncomplete)
	events := h.Events()
	byKey, interrupted := checkedEvents(events)
	isolations := slices.DeleteFunc(events, func(e Event) bool { return e.Kind != Isolation })
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		t := &task{checks: checks, isolations: isolations}
		t.replay(byKey[key])
		if !interrupted[key] {
			t.finish()
		}
		for _, v := range t.broken {
			result.Violations = append(result.Violations, explain(v, key, byKey[key]))
		}
	}
	result.Rules = checks.Counts()
	for _, rule := range []string{RulePromise, RuleOnce, RuleEffect, RuleIncomplete} {
		if n := result.Rules["promise/"+rule]; n > 0 {
			result.Checks[rule] = n
		}
	}
	return result
}

// checkedEvents returns the events that the model applies to, by key, and the keys that a restore has interrupted.
func checkedEvents(events []Event) (byKey map[string][]Event, interrupted map[string]bool) {
	byKey = map[string][]Event{}
	interrupted = map[string]bool{}
	tooEarly := map[string]bool{}
	var began time.Time
	for _, e := range events {
		switch {
		case e.Kind == Isolation:
		case e.Kind == Begin:
			began = e.At
		case e.Kind == Restore:
			for key := range byKey {
				interrupted[key] = true
				byKey[key] = append(byKey[key], e)
			}
		case began.IsZero(), e.isPromise() && e.Sent.Before(began):
			tooEarly[e.Key] = true
			delete(byKey, e.Key)
		case !tooEarly[e.Key] && (!interrupted[e.Key] || e.Kind == Effect):
			byKey[e.Key] = append(byKey[e.Key], e)
		}
	}
	return byKey, interrupted
}

// replay applies events in the order that favours the cluster. A promise takes two steps: it binds the cluster from
// when its request was sent, and shows that the earlier leases have ended when its response arrives.
func (t *task) replay(events []Event) {
	type step struct {
		at    time.Time
		apply func(Event)
		event Event
	}
	var steps []step
	for _, e := range events {
		if e.isPromise() {
			steps = append(steps, step{e.Sent, t.promise, e})
		}
		steps = append(steps, step{e.At, t.observe, e})
	}
	slices.SortStableFunc(steps, func(a, b step) int { return a.at.Compare(b.at) })
	for _, s := range steps {
		s.apply(s.event)
	}
}

// explain adds a task's identity and its first events to a violation.
func explain(v Violation, key string, events []Event) Violation {
	lines := []string{key + ": " + v.Detail}
	for i, e := range events {
		v.TaskID = cmp.Or(v.TaskID, e.TaskID)
		if i < maxJournalEvents {
			lines = append(lines, e.String())
		}
	}
	v.Detail = strings.Join(lines, "\n  ")
	return v
}
