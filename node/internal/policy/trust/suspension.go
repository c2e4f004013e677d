package trust

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/sched"
)

const (
	// ReviewInterval is how often a suspended agent's substitutes are looked up.
	ReviewInterval     = 250 * time.Millisecond
	firstPauseMillis   = 5_000
	longestPauseMillis = 30_000
	crashMillis        = 1_000 // leases lost within this time are one failure
	maxRun             = 20    // tasks that a run remembers; this many refused inputs send the work to a substitute
	maxErrorBytes      = 256   // of the last error, for display
)

type failedTask struct {
	id         ledger.TaskID
	capability string // empty until the log confirms the failure
	kind       control.ResultKind
}

// run holds the distinct tasks that failed since the last success. A nil run is empty.
type run struct {
	tasks     []failedTask
	failures  int  // not counting refused inputs
	length    int  // of all tasks, including those no longer remembered
	rejected  bool // a gate refused a result, so a reported completion may not be one
	lastError string
	at        int64
}

func (u *run) failing() bool { return u != nil && u.failures >= api.RestAfter }

func (u *run) long() bool { return u.failing() || u != nil && len(u.tasks) == maxRun }

func (u *run) with(task failedTask, why string, now int64) *run {
	u = cmp.Or(u, &run{})
	u.lastError, u.at = cmp.Or(why, u.lastError), now
	u.rejected = u.rejected || task.kind == control.ResultRejected
	if i := slices.IndexFunc(u.tasks, func(x failedTask) bool { return x.id == task.id }); i >= 0 {
		u.tasks[i].capability = cmp.Or(task.capability, u.tasks[i].capability)
		return u
	}
	u.tasks = append(u.tasks[max(0, len(u.tasks)+1-maxRun):], task)
	u.length++
	if task.kind != control.ResultDeclined {
		u.failures++
	}
	return u
}

// excuse removes a reported failure that the log does not hold against the agent.
func (u *run) excuse(id ledger.TaskID) *run {
	if u == nil {
		return nil
	}
	if i := slices.IndexFunc(u.tasks, func(x failedTask) bool { return x.id == id && x.capability == "" }); i >= 0 {
		if u.tasks[i].kind != control.ResultDeclined {
			u.failures--
		}
		u.tasks = slices.Delete(u.tasks, i, i+1)
		u.length--
	}
	if len(u.tasks) == 0 {
		return nil
	}
	return u
}

func (r *record) fail(task failedTask, why string, now int64) {
	r.run, r.standing.run = r.run.with(task, why, now), r.standing.run.with(task, why, now)
}

// longRun returns the run that suspends an agent, or nil.
func (r *record) longRun() *run {
	switch {
	case r.run.long():
		return r.run
	case r.standing.run.long() && (r.run != nil || r.last == 0):
		return r.standing.run
	}
	return nil
}

// Reported notes an agent's outcomes before they commit, because the agent requests more work in the meantime.
func (t *Tallies) Reported(agent string, list []api.Settlement) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.mu.agents[agent]
	for i := range list {
		switch s := &list[i]; {
		case r == nil || s.AgentID != "" && s.AgentID != agent:
		case s.Verdict == api.VerdictComplete:
			if u := cmp.Or(r.standing.run, r.run); u != nil && !u.rejected {
				r.run, r.standing.run = nil, nil
			}
		case s.Verdict == api.VerdictFail || s.Verdict == api.VerdictUnknown:
			kind := control.ResultBad
			if s.NoRetry {
				kind = control.ResultDeclined
			}
			if id, err := ledger.ParseTaskID(s.TaskID); err == nil && t.failureOf(id, r) < 0 {
				r.fail(failedTask{id: id, kind: kind}, spec.SanitizeText(spec.Tail(s.Error, maxErrorBytes)), t.now())
			}
		}
	}
}

// Progress describes an agent's latest tasks, as this node has seen them.
type Progress struct {
	Failed    bool  // the last one failed
	Failing   bool  // so many failed that a substitute should take over
	Replaced  bool  // a substitute has taken over
	Completed int64 // when one last succeeded, in ms; 0: never
}

// Progress returns an agent's progress.
func (t *Tallies) Progress(agent string) Progress {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.mu.agents[agent]
	if r == nil {
		return Progress{}
	}
	failing := r.longRun() != nil
	if !failing && r.standing.barred == nil {
		r.trial = nil
	}
	return Progress{r.run != nil, failing, failing && r.trial != nil && len(r.trial.Covered) > 0, r.last}
}

// Substitutes lists the capabilities of a failing agent that other agents can take over.
type Substitutes struct {
	Covered   []string
	Example   string // one of the substitutes
	Completed int64  // when one last completed a task, in ms
}

// trial schedules the trial tasks of a suspended agent. Times are in milliseconds.
type trial struct {
	Substitutes
	ReviewAt, TrialAt int64
	pause             int64
}

// Suspension is a snapshot of an agent's suspension. It is nil if the agent is not suspended.
type Suspension struct {
	trial
	Cause     string
	Failed    []string // capabilities that a substitute should take over
	Barred    []string // capabilities for which the agent meets no requirement
	lastError string
}

// Overlaps reports whether a capability has tasks in common with one in list. Either may have wildcards.
func Overlaps(list []string, capability string) bool {
	return sched.Matches(list, capability) || slices.ContainsFunc(list, func(c string) bool { return sched.Matches([]string{capability}, c) })
}

// Bars reports whether the tasks of a capability reach the agent only as trials if they have a requirement.
func (s *Suspension) Bars(capability string) bool { return s != nil && Overlaps(s.Barred, capability) }

// Suspension returns an agent's suspension, or nil.
func (t *Tallies) Suspension(agent string) *Suspension {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.mu.agents[agent]
	if r == nil {
		return nil
	}
	u, mistaken := r.longRun(), r.standing.mistaken()
	if u == nil && mistaken == nil {
		r.trial = nil
		return nil
	}
	r.trial = cmp.Or(r.trial, &trial{TrialAt: t.now() + firstPauseMillis, pause: firstPauseMillis})
	s := &Suspension{trial: *r.trial, Cause: "too many of its latest answers were wrong", Barred: mistaken}
	if u == nil {
		s.Substitutes = Substitutes{}
		return s
	}
	for _, task := range u.tasks {
		if task.capability != "" {
			s.Failed = append(s.Failed, task.capability)
		}
	}
	if s.Failed == nil { // this node has no replica of their shards
		s.Failed = []string{control.AnyCapability}
	}
	if u.failing() || u.length > r.standing.accepted() {
		s.Barred = slices.Concat(s.Barred, s.Failed)
	}
	s.Cause, s.lastError = fmt.Sprintf("%d tasks in a row failed", u.length), u.lastError
	return s
}

// accepted returns the number of a version's good results. A batch of invalid inputs looks like a release that refuses
// everything, so the version may refuse as many in a row.
func (s *standing) accepted() int {
	var w Weights
	for _, e := range s.holder.Evidence {
		if e.Version == s.version && !e.OfEvaluations() {
			w.Good += count(e.Good)
		}
	}
	return w.Results()
}

// Backoff describes the work that substitutes take over, or returns "". ahead is the lead of ledger time.
func (s *Suspension) Backoff(now, ahead int64) string {
	if s == nil || len(s.Covered) == 0 {
		return ""
	}
	until := "its next task succeeds"
	if s.TrialAt > now {
		until = spec.TimeOf(s.TrialAt + ahead).Format(time.RFC3339)
	}
	return fmt.Sprintf("backs off from %.256s until %s: it is suspended because %s, and %s can do the work; last error: %s",
		strings.Join(s.Covered, ", "), until, s.Cause, s.Example, cmp.Or(s.lastError, "none reported"))
}

func (t *Tallies) updateTrial(agent string, update func(*trial)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.mu.agents[agent]; r != nil && r.trial != nil {
		update(r.trial)
	}
}

// SetSubstitutes stores the substitutes of a suspended agent.
func (t *Tallies) SetSubstitutes(agent string, s Substitutes) {
	t.updateTrial(agent, func(x *trial) { x.Substitutes, x.ReviewAt = s, t.now()+ReviewInterval.Milliseconds() })
}

// GrantTrial ends an agent's pause, for a task that names the agent and so has no substitute.
func (t *Tallies) GrantTrial(agent string) {
	t.updateTrial(agent, func(x *trial) { x.TrialAt = min(x.TrialAt, t.now()) })
}

// StartTrial records that an agent received its trial task. The pause grows while substitutes succeed.
func (t *Tallies) StartTrial(agent string) {
	t.updateTrial(agent, func(x *trial) {
		if len(x.Covered) > 0 && x.Completed >= x.TrialAt-x.pause {
			x.pause = min(2*x.pause, longestPauseMillis)
		}
		x.TrialAt = t.now() + x.pause
	})
}
