package delivery

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/chaos/internal/caller"
	"github.com/quorate/quorate/chaos/internal/tally"
	"github.com/quorate/quorate/node/api"
)

// clockResolution allows for the ledger's rounding of times.
const clockResolution = 2 * time.Millisecond

// job is the model of one task. It decides what the task's holders, hooks and person do, and checks what they see.
// Its methods do no I/O, and take the time as an argument. Call them through [job.with].
type job struct {
	plan
	name   string
	spec   api.TaskSpec
	report func(rule, format string, args ...any)
	checks *tally.Tally

	mu        sync.Mutex // guards the fields below
	abandoned bool       // by a restore, or by the loss of a task without a key
	id        string
	journal   []string // for the message of a violation
	violated  []string // each rule is reported once
	premises  []premise
	results   []string          // with which the task may complete
	completed string            // the result of an acknowledged completion
	retryAt   map[int]time.Time // earliest start, by attempt
	effect
}

// with calls f while the job is locked. It returns false instead if the job is abandoned.
func (j *job) with(f func()) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.abandoned {
		return false
	}
	f()
	return true
}

func (j *job) note(now time.Time, format string, args ...any) {
	j.journal = append(j.journal, now.Format("15:04:05.000 ")+fmt.Sprintf(format, args...))
}

func (j *job) violation(rule, format string, args ...any) {
	if slices.Contains(j.violated, rule) {
		return
	}
	j.violated = append(j.violated, rule)
	j.report(rule, "%s (task %s) %s\n  plan: %+v\n  %s", j.name, j.id, fmt.Sprintf(format, args...), j.plan, strings.Join(j.journal, "\n  "))
}

// occurred counts a check of the plan's rule when its premise first occurs.
func (j *job) occurred(p premise) {
	if p == j.premise && !slices.Contains(j.premises, p) {
		j.checks.Checked(j.rule)
	}
	j.premises = append(j.premises, p)
}

// identify checks a task ID from any response.
func (j *job) identify(id string) {
	j.id = cmp.Or(j.id, id)
	if id != j.id {
		j.violation(ruleKey, "also has the task %s", id)
	}
}

// claim returns a result with which the task may complete from now on.
func (j *job) claim(by string, epoch uint64) json.RawMessage {
	result := fmt.Appendf(nil, `"%s at epoch %d"`, by, epoch)
	j.results = append(j.results, string(result))
	return result
}

// leased checks a lease that lasts at least until the given time, and returns the holder's report or nil.
func (j *job) leased(now time.Time, lease *api.Lease, until time.Time, clocksAreRight bool) *api.Settlement {
	j.note(now, "attempt %d has the epoch %d until %s", lease.Attempt, lease.Epoch, until.Format("15:04:05.000"))
	j.identify(lease.TaskID)
	if j.isEffect() {
		return j.effectLeased(now, lease.Epoch, until, clocksAreRight)
	}
	if earliest, known := j.retryAt[lease.Attempt]; known && clocksAreRight {
		j.checks.Checked(ruleBackoff)
		if early := earliest.Sub(now); early > clockResolution {
			j.violation(ruleBackoff, "starts attempt %d %v too early under %+v", lease.Attempt, early, *j.spec.RetryPolicy)
		}
	}
	if lease.Attempt > j.maxAttempts() {
		j.violation(j.rule, "starts attempt %d, want at most %d", lease.Attempt, j.maxAttempts())
	}
	if j.recovers && lease.Attempt == j.maxAttempts() {
		return j.settlement(completes, lease.Epoch)
	}
	return j.settlement(j.ending, lease.Epoch)
}

func (j *job) maxAttempts() int {
	if j.level == bestEffort {
		return 1
	}
	return 1 + *j.spec.RetryPolicy.MaxRetries
}

// settlement returns the report that a holder sends at once, or nil.
func (j *job) settlement(e ending, epoch uint64) *api.Settlement {
	s := &api.Settlement{TaskID: j.id, Epoch: epoch, Verdict: api.VerdictUnknown, Error: "the target did not respond"}
	switch e {
	case completes:
		return &api.Settlement{TaskID: j.id, Epoch: epoch, Verdict: api.VerdictComplete, Result: j.claim("holder", epoch)}
	case fails:
		s.Verdict = api.VerdictFail
	case postpones:
		s.RetryAfterSeconds = retryAfter.Seconds()
	case crashes, hangs, returns:
		return nil
	}
	return s
}

// settled records that the cluster has acknowledged a holder's report, which was first sent at the given time.
func (j *job) settled(now, sent time.Time, attempt int, s *api.Settlement) {
	j.note(now, "%s at epoch %d is acknowledged", s.Verdict, s.Epoch)
	delay := caller.Seconds(s.RetryAfterSeconds)
	switch {
	case s.Verdict == api.VerdictComplete:
		j.completed = string(s.Result)
	case j.isEffect():
		j.mayActUntil(s.Epoch, sent.Add(delay), delay > 0)
	default:
		j.retryAt[attempt+1] = sent.Add(max(delay, backoff(j.spec.RetryPolicy, attempt)))
		j.occurred(holderFailed)
	}
}

// read checks the response to a read of the task, and reports whether the task is still open. If a late report or a
// resolution has preceded the read, decided is its epoch.
func (j *job) read(now time.Time, t *api.Task, err error, decided uint64) (open bool) {
	missing := caller.CodeOf(err) == "task_not_found"
	switch {
	case missing && j.keyless: // it was acknowledged before it was committed
		j.abandoned = true
	case missing:
		j.violation(ruleLost, "does not exist")
	case err != nil:
		return true
	case t.CompletedAt != nil:
		j.ended(now, t)
	case t.State == "unknown" && decided != 0 && t.Epoch == decided:
		j.violation(j.rule, "is still unknown at epoch %d", decided)
	default:
		return true
	}
	return false
}

// ended checks the task's final state.
func (j *job) ended(now time.Time, t *api.Task) {
	j.note(now, "it is %s after %d attempts, with the result %s and the error %q", t.State, t.Attempts, t.Result, t.LastError)
	j.occurred(taskEnded)
	j.checks.Checked(ruleLost)
	if j.completed != "" && j.completed != string(t.Result) {
		j.violation(ruleLost, "has lost the acknowledged result %s", j.completed)
	}
	var justified bool
	switch t.State {
	case "completed":
		justified = slices.Contains(j.results, string(t.Result))
	case "failed":
		justified = !j.isEffect() && t.Attempts == j.maxAttempts()
	case "cancelled":
		justified = j.rejected
	case "rolled_back":
		justified = j.undone
	}
	if !justified {
		j.violation(j.rule, "has a final state or result that its history does not justify")
	}
}

// checkFinished checks that the task has ended.
func (j *job) checkFinished() {
	j.checks.Checked(ruleUnfinished)
	if !slices.Contains(j.premises, taskEnded) {
		j.violation(ruleUnfinished, "has not ended")
	}
}
