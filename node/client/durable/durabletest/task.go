package durabletest

import (
	"cmp"
	"context"
	"encoding/json"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
)

const (
	ready       = "ready"
	running     = "running"
	unknown     = "unknown"
	completed   = "completed"
	failed      = "failed"
	cancelled   = "cancelled"
	rollingBack = "rolling_back"
	rolledBack  = "rolled_back"

	defaultRetries         = 3
	defaultMaxDelaySeconds = 60
)

type task struct {
	api.Task
	c     *cluster
	steps map[string]*step
	seq   uint64
	files map[string][]byte
	log   strings.Builder

	keyed  *key                       // nil unless it is a run of a key
	values map[string]json.RawMessage // published; the runs of a key share them

	forced       bool // its latest retry
	guarded      bool // it has restarted; see checkRepeats
	repeats      bool // its latest retry has lifted the guard
	ignoresState bool // it goes on with an earlier state than its key has

	parent   *task
	stepName string // in the parent
	detached bool
	waiters  []*task
	verifies *task
	inDoubt  api.Settlement // of the attempt whose outcome is unknown

	code      string
	codeSince uint64
	uncaught  []string // of the latest run
	retired   []*step  // undo steps whose name a later one has taken
	rollback  *rollback
	rollbacks int // that a retry has followed
	isUndo    bool
	undone    bool // an ancestor's undo covers it, so no call gets it again
	rewound   bool // a retry has deleted its step
	hasBegun  bool // its run keeps its revision

	readyAt        time.Time
	suspension     *api.SuspendRequest
	stop           context.CancelFunc // set while its handler runs
	leasedAt       uint64             // seq when that began
	idleAt         uint64             // seq when it last waited with its lease
	runs, failures int
	outage         outageState

	records    []record
	signalKeys map[[2]string]bool // name and idempotency key of the signals from handlers

	locks      map[string]*heldLock // by reservation ID
	wantedLock *api.NewReservation
}

func (t *task) capability() string { return t.Action + ":" + t.Target }
func (t *task) key() string        { return cmp.Or(t.IdempotencyKey, t.TaskID) }
func (t *task) isEffect() bool     { return api.ExactlyOnce(t.Guarantee) }
func (t *task) finished() bool     { return t.CompletedAt != nil }

func (t *task) isBusy() bool {
	return t.stop != nil && (t.State != running || t.idleAt == 0 || t.idleAt != t.seq)
}

func (t *task) isSuspended() bool {
	if t.suspension == nil {
		return false
	}
	need := t.suspension.Need
	for _, name := range t.suspension.Names {
		if t.steps[name].State != api.StepOpen {
			need--
		}
	}
	return need > 0
}

func (t *task) settle(s api.Settlement) {
	t.LastError = s.Error
	again, safe := t.repeatable()
	if s.Verdict != api.VerdictRelease {
		t.outage.ended = s.Outage && safe
		t.outage.inStep = len(again) > 0 && !hasChild(again)
		t.outage.resuming = t.outage.resuming || hasChild(again)
		t.outage.byHand = false
	}
	used, limit := t.retryBudget(again)
	t.outage.waiting = limit > defaultRetries
	switch {
	case s.Verdict == api.VerdictComplete:
		t.finish(completed, s.Result, "")
		return
	case t.isEffect() && !s.NotDone:
		t.verify(s)
		return
	case s.Unreadable: // a cluster would wait for other code, and undo nothing
		t.end(failed, nil, s.Error)
		return
	case s.Verdict == api.VerdictRelease && safe:
		t.readyAt = t.c.after(math.Round(s.RetryAfterSeconds*100) / 100) // a replay's minimal delay takes no time
	case s.NoRetry || !safe || *used >= limit:
		t.finish(failed, nil, s.Error)
		return
	default:
		t.readyAt = t.c.after(max(t.retryDelay(*used), s.RetryAfterSeconds))
		*used++
		t.Attempts++
	}
	t.State = ready
	t.rewind(append(again, t.publishedAfter(again)...))
	for name, s := range t.steps {
		if t.isEffect() && s.State == api.StepFailed {
			delete(t.steps, name)
		}
	}
}

func (t *task) verify(s api.Settlement) {
	t.State, t.inDoubt = unknown, s
	var hook api.Hook
	if json.Unmarshal(t.Verify, &hook) == nil && hook.Action != "" {
		effect := t.c.encode(map[string]any{"verify": t.TaskID, "idempotency_key": t.key(), "input": t.Input})
		verifier := t.c.create(api.TaskSpec{Action: hook.Action, Target: t.Target, Context: effect, Customer: t.Customer})
		verifier.verifies, verifier.readyAt = t, t.c.after(s.RetryAfterSeconds)
	}
}

// finish ends the task, or first undoes its steps.
func (t *task) finish(state string, result json.RawMessage, reason string) {
	if len(t.locks) > 0 { // no parent may resume it with steps from under a lost lock
		t.outage.ended = false
	}
	clear(t.locks)
	if state != completed && t.nextUndo() != nil {
		t.beginRollback(reason)
	} else {
		t.end(state, result, reason)
	}
}

func (t *task) end(state string, result json.RawMessage, reason string) {
	t.State, t.Result, t.LastError, t.CompletedAt = state, result, reason, new(t.c.now)
	if t.stop != nil {
		t.stop()
	}
	t.report()
	t.cancelChildren()
	var verdict struct {
		Happened bool
		Result   json.RawMessage
	}
	switch effect := t.verifies; {
	case effect == nil || effect.State != unknown || json.Unmarshal(result, &verdict) != nil:
	case verdict.Happened:
		effect.finish(completed, verdict.Result, "")
	default:
		s := effect.inDoubt
		effect.settle(api.Settlement{Verdict: api.VerdictFail, Error: effect.LastError, NoRetry: s.NoRetry, Outage: s.Outage, NotDone: true})
	}
}

// report gives the outcome of a finished task to the steps that wait for it.
func (t *task) report() {
	if t.rollbackFailed() { // part of its work still stands, so its callers must not go on
		return
	}
	for _, waiter := range t.waiters {
		for _, s := range waiter.openSteps() {
			if s.TaskID == t.TaskID && t.State == completed {
				waiter.complete(s, t.Result)
				if waiter.outage.resuming && !t.detached {
					waiter.progress()
				}
			} else if s.TaskID == t.TaskID {
				t.describeFailure(waiter, s)
				waiter.fail(s, t.State, t.LastError)
			}
		}
	}
}

func (t *task) children() []*task {
	return slices.DeleteFunc(slices.Clone(t.c.tasks), func(child *task) bool { return child.parent != t })
}

// owns reports whether a child is unfinished, and ends together with t.
func (t *task) owns(child *task) bool {
	shared := slices.ContainsFunc(child.waiters, func(other *task) bool { return other != t && !other.finished() })
	return !child.detached && !shared && !child.finished()
}

// cancelChildren reports whether it has cancelled any. A rollback needs the outcome of an effect that has started.
func (t *task) cancelChildren() (changed bool) {
	for _, child := range t.children() {
		inDoubt := t.State == rollingBack && child.isEffect() && child.State != ready
		if t.owns(child) && child.State != rollingBack && !inDoubt {
			child.finish(cancelled, nil, "its parent no longer needs it")
			changed = true
		}
	}
	return changed
}

func sameRequest(a, b *api.TaskSpec) bool {
	return a.Action == b.Action && a.Target == b.Target && a.IdempotencyKey == b.IdempotencyKey && string(a.Input) == string(b.Input)
}

// attach finds, adopts or creates the child of a step, and reports whether it has resumed one.
func (t *task) attach(s *step, q *api.StepRequest) (resumed bool) {
	spec := *s.spec
	if old := t.resumedChild(s.Name, &spec); old != nil {
		spec.Input = old.Input
	}
	child := t.c.byKey[spec.IdempotencyKey]
	for n := 1; child != nil && child.undone; n++ {
		spec.IdempotencyKey = roundKey(s.spec.IdempotencyKey, n)
		child = t.c.byKey[spec.IdempotencyKey]
	}
	if refusal := t.c.inherit(&spec, t.Customer); refusal != nil {
		t.fail(s, refusal.Code, refusal.Detail)
		return false
	}
	if child != nil && child.parent == t && sameFields(child.Input, spec.Input) {
		spec.Input = child.Input
	}
	if child != nil && !sameRequest(&child.TaskSpec, &spec) {
		t.fail(s, "idempotency_key_reused", "another task has this key")
		return false
	}
	if child == nil {
		if i := slices.IndexFunc(t.c.tasks, func(old *task) bool { return sameRequest(&old.TaskSpec, &spec) && t.mayAdopt(old) }); i >= 0 {
			child = t.c.tasks[i]
		} else {
			child = t.c.create(spec)
		}
		child.parent, child.ParentTaskID, child.stepName, child.detached = t, t.TaskID, s.Name, q.Detached
	}
	resumed = child.isResumable()
	if resumed {
		child.resume(t)
	}
	if child.parent == t {
		child.outage.waitSeconds = q.OutageWaitSeconds
	}
	child.rewound = false
	s.TaskID = child.TaskID
	child.waiters = append(child.waiters, t)
	if child.finished() {
		child.report()
	}
	return resumed
}

// mayAdopt reports whether old is an unreached child of t, or an effect at or below an unreached child of t or an ancestor.
func (t *task) mayAdopt(old *task) bool {
	if old.undone {
		return false
	}
	if !old.isEffect() {
		return old.parent == t && old.isUnreached() && (!old.finished() || old.isResumable())
	}
	for ; old != nil && !t.descendsFrom(old); old = old.parent {
		if old.isUnreached() && t.descendsFrom(old.parent) {
			return true
		}
	}
	return false
}

func (t *task) descendsFrom(ancestor *task) bool {
	return t != nil && (t == ancestor || t.parent.descendsFrom(ancestor))
}

func (t *task) isUnreached() bool {
	if t.parent == nil {
		return false
	}
	s := t.parent.steps[t.stepName]
	return t.rewound || s != nil && s.Unreached
}

// isResumable reports whether the retry of its workflow retries t when the replay reaches it.
func (t *task) isResumable() bool { return t.rewound && t.finished() && t.State != completed }

func (t *task) continueWith(in api.ContinueRequest) {
	t.hasBegun = false
	t.Revision = 0
	clear(t.locks)
	t.withdraw(in.Withdrawn)
	if t.isOpenRun() {
		t.guarded = false
		t.keyed.takeBack()
		t.keyed.saveState(t, in.Input)
	}
	t.cancelChildren()
	for _, child := range t.children() {
		child.parent = nil
	}
	unread := t.unreadSignals()
	clear(t.steps)
	clear(t.files)
	t.records = nil
	t.retired = nil
	t.State, t.Input, t.Checkpoint = ready, in.Input, nil
	for _, s := range unread {
		t.signal(s.Name, s.Value)
	}
}
