package eval

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/ctxtime"
	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/node/api"
)

// Limits of an evaluation.
const (
	MaxRuns     = 1_000_000 // cases × repeats × subjects
	MaxParallel = 1024      // unfinished tasks of one subject

	defaultParallel = 64 // unfinished tasks of all subjects
	minParallel     = 4
	cleanupTime     = 10 * time.Second // for cancelling tasks and reporting verdicts after the evaluation ends
	namedAgentWait  = time.Hour        // the longest affinity wait
	namedAgentTries = 3                // submissions of a case that other agents answer
)

// Cluster is the part of client.Client that an evaluation uses.
type Cluster interface {
	Dismiss(ctx context.Context, id string) (api.Task, error)
	Submit(context.Context, api.TaskSpec) (api.SubmitVerdict, error)
	Wait(ctx context.Context, id string) (api.Task, error)
	Task(ctx context.Context, id string, wait time.Duration) (api.Task, error)
	Cancel(ctx context.Context, id, reason string) (api.Task, error)
	Why(ctx context.Context, id string) (api.Why, error)
	JudgeTask(ctx context.Context, id string, v api.TaskVerdict) (api.Task, error)
	Agents(context.Context, api.AgentFilter) (api.AgentPage, error)
	WatchEvents(ctx context.Context, r api.EventRequest, connected func(), fn func(api.Event) error) error
}

// Subject is a candidate that runs every case.
type Subject struct {
	Name           string // if empty, the scores are grouped by the agent that answered
	Action, Target string // if empty, each case has its own
	Agent          string // if set, only this agent's results count
}

// Config configures an evaluation. Only Client is required.
type Config struct {
	Client   Cluster
	Subjects []Subject
	Fleet    string        // replaces the fleet of each case
	Repeat   int           // runs of each case
	Parallel int           // unfinished tasks of each subject
	Timeout  time.Duration // time limit of an attempt, unless the case has one
	Stall    time.Duration // ends the evaluation if no agent takes a task of some capability for this long

	Prepare   func(*api.TaskSpec) // changes the task of a case, but not of a judge
	OnOutcome func(Outcome)       // is called for each finished run, one at a time
	Log       io.Writer           // receives warnings
}

// The verdicts of an [Outcome].
const (
	Correct    = "correct"
	Incorrect  = "wrong"
	Failed     = "error"      // the agent's attempt failed or timed out
	Unscored   = "unscored"   // the result exists, but its judge gave no verdict
	Unanswered = "unanswered" // the task was cancelled, never ran or was never submitted
)

// Outcome is one run of a case.
type Outcome struct {
	Name    string          `json:"name"`
	Case    int             `json:"case"` // 1-based
	Source  string          `json:"source"`
	TaskID  string          `json:"task_id"`
	AgentID string          `json:"agent_id,omitempty"`
	State   string          `json:"state"`
	Verdict string          `json:"verdict"`
	Reason  string          `json:"reason,omitempty"`
	Result  json.RawMessage `json:"result,omitempty"`
	Expect  json.RawMessage `json:"expect"`

	Unequal bool `json:"-"` // Reason says only that Result differs from Expect
}

// evaluation is the state of one call of Run.
type evaluation struct {
	Config
	set     *Set
	digest  string
	session string
	stop    context.CancelCauseFunc
	cleanup context.Context // ends cleanupTime after the evaluation
	stalls  *stalls
	judges  func() ([]string, error)

	verdictsRefused atomic.Bool
	verdictWarning  sync.Once
	unreported      atomic.Int64
	mu              sync.Mutex // serializes OnOutcome and Log
}

// fatal is the cause of an evaluation that ended because of an error.
type fatal struct{ error }

// Validate checks that a set can run with this configuration.
func (c *Config) Validate(set *Set) error {
	subjects := max(len(c.Subjects), 1)
	switch {
	case c.Parallel < 0 || c.Parallel > MaxParallel:
		return fmt.Errorf("--parallel must be from 1 to %d", MaxParallel)
	case c.Repeat > MaxRuns/(len(set.Cases)*subjects):
		return fmt.Errorf("%d cases × %d repeats × %d candidates are more than %d runs", len(set.Cases), c.Repeat, subjects, MaxRuns)
	case len(c.Subjects) > 0 && c.Subjects[0].Action != "":
		return nil
	}
	for i := range set.Cases {
		if x := &set.Cases[i]; x.Task.Action == "" || x.Task.Target == "" {
			return fmt.Errorf("%s: the case has no action and target; name the capability to test with --capability ACTION:TARGET", x.Source)
		}
	}
	return nil
}

// Run submits the cases and scores their results. If ctx ends first, it cancels the unfinished tasks and
// reports the remaining cases as unanswered. It does the same after an error, and returns both the report
// and the error. The report is nil only if the configuration is invalid.
func Run(ctx context.Context, set *Set, cfg Config) (*Report, error) {
	if err := cfg.Validate(set); err != nil {
		return nil, err
	}
	if len(cfg.Subjects) == 0 {
		cfg.Subjects = []Subject{{}}
	}
	// The cluster recognises an evaluation by the form of its session (ledger.Event.Evaluation).
	e := &evaluation{Config: cfg, set: set, digest: set.Digest(), session: "eval-" + strings.ToLower(rand.Text()[:12])}
	ctx, e.stop = context.WithCancelCause(ctx)
	defer e.stop(nil)
	cleanup, endCleanup := context.WithCancel(context.WithoutCancel(ctx))
	var background sync.WaitGroup
	defer background.Wait()
	defer endCleanup()
	e.cleanup, e.stalls = cleanup, &stalls{evaluation: e, open: map[string]*waiting{}}
	e.judges = sync.OnceValues(func() ([]string, error) { return CapableAgents(ctx, e.Client, e.Fleet, set.judge) })
	background.Go(func() {
		select {
		case <-ctx.Done():
			if ctxtime.Sleep(cleanup, cleanupTime) {
				endCleanup()
			}
		case <-cleanup.Done():
		}
	})
	background.Go(func() { e.stalls.watch(cleanup) })
	times := e.watchTimes(ctx, &background)

	outcomes := e.runAll(ctx)
	var failure fatal
	errors.As(context.Cause(ctx), &failure)
	r := newReport(set, cfg.Subjects, outcomes, times.of(outcomes))
	r.EvalSet, r.SessionID, r.Unreported = e.digest, e.session, int(e.unreported.Load())
	return r, failure.error
}

func (e *evaluation) warn(format string, args ...any) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.Log != nil {
		_ = display.Say(e.Log, format, args...) // there is nowhere to report the failure
	}
}

// runAll returns the outcomes of each subject in turn. Each subject has its own workers, so that a slow one
// does not hold up the others, and all run the cases in the same order, so that partial results pair up.
func (e *evaluation) runAll(ctx context.Context) []Outcome {
	runs := len(e.set.Cases) * max(e.Repeat, 1)
	outcomes := make([]Outcome, runs*len(e.Subjects))
	var workers sync.WaitGroup
	for s, subject := range e.Subjects {
		var next atomic.Int64
		var absent atomic.Bool
		for range min(runs, cmp.Or(e.Parallel, max(defaultParallel/len(e.Subjects), minParallel))) {
			workers.Go(func() {
				for i := int(next.Add(1)) - 1; i < runs; i = int(next.Add(1)) - 1 {
					o := e.runCase(ctx, i%len(e.set.Cases), subject, &absent)
					if e.OnOutcome != nil {
						e.mu.Lock()
						e.OnOutcome(o)
						e.mu.Unlock()
					}
					if o.Verdict == Correct {
						o.Result = nil // reports do not show it
					}
					outcomes[s*runs+i] = o
				}
			})
		}
	}
	workers.Wait()
	return outcomes
}

// taskOf returns the task of a case. Retries are off unless the case has a retry policy, because they
// would inflate the score.
func (e *evaluation) taskOf(c *Case, s Subject) api.TaskSpec {
	t := c.Task
	t.Action, t.Target = cmp.Or(s.Action, t.Action), cmp.Or(s.Target, t.Target)
	t.FleetID, t.SessionID = cmp.Or(e.Fleet, t.FleetID), cmp.Or(t.SessionID, e.session)
	if t.SessionID != e.session { // the key then marks the task as an evaluation's
		t.IdempotencyKey = e.session + ":" + rand.Text()
	}
	t.AttemptTimeoutSeconds = cmp.Or(t.AttemptTimeoutSeconds, e.Timeout.Seconds())
	if t.RetryPolicy == nil {
		t.RetryPolicy = &api.RetryPolicy{MaxRetries: new(int)}
	}
	if s.Agent != "" {
		t.Affinity, t.AffinityWaitSeconds = api.AgentAffinity+s.Agent, namedAgentWait.Seconds()
	}
	if e.Prepare != nil {
		e.Prepare(&t)
	}
	return t
}

// runCase runs a case once. absent is set once the subject's agent has stopped taking its tasks.
func (e *evaluation) runCase(ctx context.Context, index int, s Subject, absent *atomic.Bool) Outcome {
	c := &e.set.Cases[index]
	o := Outcome{Name: s.Name, Case: index + 1, Source: c.Source, Expect: c.Expect, Verdict: Unanswered}
	var t api.Task
	for tries := 0; tries == 0 || s.Agent != "" && t.AgentID != "" && t.AgentID != s.Agent; tries++ {
		if t.State == "completed" { // without a verdict, the other agent's result would count as good
			e.score(ctx, c, &t, &Outcome{Case: o.Case, TaskID: t.TaskID})
		}
		if tries == namedAgentTries || absent.Load() {
			absent.Store(true)
			o.Reason = "the agent is not available for this task, and other agents took it"
			return o
		}
		var err error
		if t, err = e.perform(ctx, e.taskOf(c, s)); err != nil {
			if o.TaskID, o.Reason = t.TaskID, errEnded.Error(); !errors.Is(err, errEnded) {
				o.Reason = err.Error()
				e.stop(fatal{fmt.Errorf("task %d: %w", o.Case, err)})
			}
			return o
		}
	}
	o.TaskID, o.AgentID, o.State, o.Result, o.Name = t.TaskID, t.AgentID, t.State, unescape(t.Result), cmp.Or(s.Name, t.AgentID)
	cancelled := cmp.Or(t.UndoCause, t.State) == "cancelled"
	switch {
	case t.State == "completed":
		e.score(ctx, c, &t, &o)
	case cancelled && ctx.Err() != nil:
		o.Reason = errEnded.Error()
	case cancelled || t.AgentID == "":
		o.Reason = stateReason(&t)
	default:
		o.Verdict, o.Reason = Failed, stateReason(&t)
	}
	return o
}

// stateReason says why a task did not complete.
func stateReason(t *api.Task) string {
	if cmp.Or(t.UndoCause, t.State) == "failed" && t.LastError != "" {
		return t.LastError
	}
	return strings.TrimSuffix("the task is "+t.State+": "+t.LastError, ": ")
}

var errEnded = errors.New("the evaluation ended")

// dismiss keeps a failed case out of production's dead letters, unless its rollback needs a person.
func (e *evaluation) dismiss(t *api.Task) {
	if t.DeadLetter && !t.RollbackFailed {
		_, _ = e.Client.Dismiss(e.cleanup, t.TaskID) // on failure it stays a dead letter, which changes no score
	}
}

// perform submits a task and returns it when it has finished. If ctx ends first, it cancels the task.
func (e *evaluation) perform(ctx context.Context, spec api.TaskSpec) (api.Task, error) {
	if ctx.Err() != nil {
		return api.Task{}, errEnded
	}
	v, err := e.Client.Submit(e.cleanup, spec) // an interrupted request would leave a task that nobody cancels
	if err != nil && ctx.Err() != nil {
		return api.Task{}, errEnded
	} else if err != nil {
		return api.Task{}, err
	}
	defer e.stalls.track(&spec, v.TaskID)()
	t, err := e.Client.Wait(ctx, v.TaskID)
	if err == nil && t.CompletedAt != nil {
		e.dismiss(&t)
		return t, nil
	} else if ctx.Err() == nil {
		e.stop(fatal{err})
	}
	if t, err = e.Client.Cancel(e.cleanup, v.TaskID, errEnded.Error()); err != nil { // it may have finished meanwhile
		t, err = e.Client.Task(e.cleanup, v.TaskID, 0)
	}
	if err != nil || t.CompletedAt == nil && t.UndoCause == "" {
		e.warn("warning: task %s could not be cancelled\n", v.TaskID)
		return api.Task{TaskID: v.TaskID}, errEnded
	}
	return t, nil
}

// score sets the verdict of a completed task, and reports it to the cluster.
func (e *evaluation) score(ctx context.Context, c *Case, t *api.Task, o *Outcome) {
	ok, wrong, err := e.set.assess(c, t.Result, func(k *check, a *answer) (bool, string, error) { return e.judge(ctx, t, k, a) })
	switch {
	case err != nil:
		o.Verdict, o.Reason = Unscored, "judge: "+err.Error()
		return
	case ok:
		o.Verdict = Correct
	default:
		o.Verdict, o.Reason = Incorrect, wrong.why
		o.Unequal = wrong.isInequalityWith(c.Expect)
	}
	if !e.report(o) {
		e.unreported.Add(1)
	}
}

// report records a verdict in the cluster, and reports whether that succeeded. It warns about the first failure.
func (e *evaluation) report(o *Outcome) bool {
	if e.verdictsRefused.Load() {
		return false
	}
	// The reason is audited, so it quotes neither the result nor the expected value.
	_, err := e.Client.JudgeTask(e.cleanup, o.TaskID, api.TaskVerdict{Correct: o.Verdict == Correct, EvalSet: e.digest, Reason: fmt.Sprint("eval case ", o.Case)})
	if err == nil {
		return true
	}
	if refusal := new(api.Error); errors.As(err, &refusal) && (refusal.Code == "no_such_resource" || refusal.Code == "method_not_allowed") {
		e.verdictsRefused.Store(true)
		err = errors.New("the cluster runs an older release")
	}
	e.verdictWarning.Do(func() {
		e.warn("warning: verdicts were not recorded, so they do not count in trust or routing: %v\n", err)
	})
	return false
}
