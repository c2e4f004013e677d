package crossing

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/quorate/quorate/chaos/internal/oracle"
	"github.com/quorate/quorate/chaos/internal/tally"
)

// aftermath is how long after its start a fault can still change a cluster's leaders.
const aftermath = time.Minute

// Faults records when a cluster's own nodes failed. Faults of the link do not count. It is safe for concurrent use.
type Faults struct {
	mu    sync.Mutex
	times []time.Time
}

// Note records that a fault starts now.
func (f *Faults) Note() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.times = append(f.times, time.Now())
}

// explain reports whether a fault can have ended the lease of one run, so that the same copy ran again.
func (f *Faults) explain(first, second run) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	between := func(t time.Time) bool { return t.After(first.at.Add(-aftermath)) && !t.After(second.at) }
	return first.copyID == second.copyID && first.epoch != second.epoch && slices.ContainsFunc(f.times, between)
}

// Check returns the violations in what the workers have counted and [Load.Collect] has read.
func (l *Load) Check() (found []oracle.Violation) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, key := range l.strays {
		found = append(found, oracle.Violation{Rule: oracle.RulePayload, Detail: fmt.Sprintf("a worker got the key %q, which was never submitted", key)})
	}
	for _, key := range slices.Sorted(maps.Keys(l.jobs)) {
		j := l.jobs[key]
		_, receiver := l.ends(j.Direction)
		if rule, problem := j.check(&receiver.Faults); rule != "" {
			detail := fmt.Sprintf("%s %s; it is %s, and has run %d times", key, problem, describe(&j.seen), len(j.runs))
			found = append(found, oracle.Violation{Rule: rule, Task: j.id, Detail: detail})
		}
	}
	return found
}

// Checks returns how often [Load.Check] applies each rule, by full name.
func (l *Load) Checks() map[string]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	checks := tally.New("crossing", oracle.RuleEffect, oracle.RulePayload, oracle.RuleResult, oracle.RuleUnfinished)
	for _, j := range l.jobs {
		checks.Add(oracle.RulePayload, len(j.runs))
		if len(j.runs) > 0 {
			checks.Checked(oracle.RuleEffect)
		}
		if j.id != "" {
			checks.Checked(oracle.RuleResult)
			checks.Checked(oracle.RuleUnfinished)
		}
	}
	return checks.Counts()
}

// check returns the first rule that a job violates, or "".
func (j *job) check(receiver *Faults) (rule, problem string) {
	for i := 1; i < len(j.runs); i++ {
		if j.effect || !receiver.explain(j.runs[i-1], j.runs[i]) {
			return oracle.RuleEffect, fmt.Sprintf("was repeated, as %s and %s", j.runs[i-1].copyID, j.runs[i].copyID)
		}
	}
	completed := j.seen.State == "completed"
	ran := len(j.runs) > 0
	mustCompleteIfRun := j.effect || j.Want != ""
	switch {
	case j.id == "": // never acknowledged
		return "", ""
	case j.lost:
		return oracle.RuleResult, "was lost"
	case j.seen.CompletedAt == nil:
		return oracle.RuleUnfinished, "has not ended"
	case !slices.Contains(j.allowedStates(), j.seen.State):
		return oracle.RuleResult, fmt.Sprintf("should be one of %v", j.allowedStates())
	case completed && !ran:
		return oracle.RuleResult, "was completed without a run"
	case completed && string(j.seen.Result) != strconv.Quote(receipt(j.key)):
		return oracle.RuleResult, fmt.Sprintf("has the wrong result %.100s", j.seen.Result)
	case !completed && ran && mustCompleteIfRun:
		return oracle.RuleEffect, "has run, although its state denies it"
	}
	return "", ""
}

func (j *job) allowedStates() []string {
	if j.Want != "" {
		return []string{j.Want}
	}
	states := []string{"completed"}
	if j.cancelled {
		states = append(states, "cancelled")
	}
	if j.Deadline > 0 {
		states = append(states, "timed_out")
	}
	return states
}

// Totals counts the tasks of loads.
type Totals struct {
	Tasks         int `json:"tasks"` // includes effects
	Effects       int `json:"effects"`
	Completed     int `json:"completed"`
	Runs          int `json:"runs"`
	Verifications int `json:"verifications"`
}

// Count returns the totals of some loads.
func Count(loads ...*Load) (sum Totals) {
	for _, l := range loads {
		l.mu.Lock()
		for _, j := range l.jobs {
			sum.Tasks++
			sum.Runs += len(j.runs)
			sum.Verifications += j.verified
			if j.effect {
				sum.Effects++
			}
			if j.seen.State == "completed" {
				sum.Completed++
			}
		}
		l.mu.Unlock()
	}
	return sum
}
