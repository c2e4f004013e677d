package durabletest

import (
	"cmp"
	"encoding/json"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
)

type step struct {
	api.Step
	spec  *api.TaskSpec // of a child or an undo
	order uint64        // its first Seq

	published  bool
	olderState bool // it has outlasted a restart
}

// change creates or finishes a step.
func (t *task) change(s *step, state string) {
	t.seq++
	s.Seq, s.State, s.At = t.seq, state, t.c.timestamp()
	s.OpenedAt = cmp.Or(s.OpenedAt, s.At)
	s.order = cmp.Or(s.order, s.Seq)
	t.steps[s.Name] = s
	t.c.notify()
}

func (t *task) complete(s *step, value json.RawMessage) {
	s.Value = value
	t.change(s, api.StepDone)
}

func (t *task) fail(s *step, code, reason string) {
	s.ErrorCode, s.Error = code, reason
	t.change(s, api.StepFailed)
}

func (t *task) list(wanted func(*step) bool) (steps []*step) {
	for _, s := range t.steps {
		if wanted(s) {
			steps = append(steps, s)
		}
	}
	slices.SortFunc(steps, func(a, b *step) int { return cmp.Compare(a.Seq, b.Seq) })
	return steps
}

func (t *task) openSteps() []*step {
	return t.list(func(s *step) bool { return s.State == api.StepOpen })
}

func (t *task) page(after uint64) api.StepPage {
	page := api.StepPage{Next: t.seq, Code: t.code, CodeSince: t.codeSince, Round: t.rollbacks + 1, Revision: t.Revision}
	inOutage := t.outage.ended && (t.outage.waiting || t.outage.resumed)
	page.Outage = inOutage && t.outage.inStep && t.hasDefaultPolicy()
	if after == 0 {
		page.Requests = t.recordedRequests()
	}
	if t.keyed != nil {
		page.Key = t.keyed.name
	}
	for _, s := range t.list(func(s *step) bool { return s.Seq > after }) {
		page.Steps = append(page.Steps, s.Step)
	}
	return page
}

func (t *task) save(in api.StepsRequest) (page api.StepPage, e *api.Error) {
	t.begin(in.Revision)
	page.Revision = t.Revision
	if in.Code != "" && in.Code != t.code {
		t.code = in.Code
		t.codeSince = t.seq
	}
	t.uncaught = in.Uncaught
	t.recordRequests(in.Requests)
	for _, name := range in.Mismatched {
		t.steps[name].Mismatched = true
	}
	for _, name := range in.Reached {
		t.steps[name].Unreached = false
	}
	for _, name := range in.Unreached {
		if s := t.steps[name]; t.Checkpoint == nil || s.OpenedAt.After(*t.Checkpoint.SavedAt) { // otherwise it was skipped on purpose
			s.Unreached, s.Fingerprint = true, ""
		}
	}
	if e := t.checkRepeats(in.Steps); e != nil {
		return page, e
	}
	for _, q := range in.Steps {
		if e := t.saveStep(q); e != nil {
			return page, e
		}
		if t.isOpenRun() {
			t.keyed.deliver()
		}
		page.Steps = append(page.Steps, t.steps[q.Name].Step)
	}
	t.withdraw(in.Withdrawn)
	return page, nil
}

func (t *task) saveStep(q api.StepRequest) *api.Error {
	if q.DueInSeconds != nil {
		q.DueAt = new(t.c.after(*q.DueInSeconds))
	}
	switch s := t.steps[q.Name]; {
	case q.DueAt != nil && q.DueAt.Sub(t.c.now) > api.MaxStepWait:
		return reject(http.StatusBadRequest, "invalid_step", "the due time is more than a year ahead")
	case s == nil && len(t.steps) >= api.MaxSteps:
		return reject(http.StatusConflict, "too_many_steps", "the task has reached its limit of steps")
	case q.Undo && t.isUndo:
		return reject(http.StatusBadRequest, "invalid_step", "an undo task cannot have undo steps")
	case s == nil:
		t.createStep(q)
	case q.Undo:
		t.saveUndoAgain(s, q)
	case q.Question != nil && (q.Question.Text != s.Question.Text || q.Question.To != s.Question.To):
		return reject(http.StatusConflict, "step_differs", "it was saved as a question with another text or addressee")
	case q.Task != nil && t.repeats && s.Unreached && !t.sameChild(s, q.Task):
		t.createStep(q)
	case q.Task != nil && !t.sameChild(s, q.Task):
		return reject(http.StatusConflict, "step_differs", "it was saved with another capability, input or key")
	case s.Unreached:
		s.Unreached, s.Fingerprint = false, q.Fingerprint
		if child := t.c.byID[s.TaskID]; child != nil && (child.parent != t || child.stepName != s.Name) { // another step has adopted it
			t.createStep(q)
		}
	case s.Unread:
		s.Unread, s.DueAt = false, q.DueAt
	}
	return nil
}

func (t *task) createStep(q api.StepRequest) {
	s := &step{spec: q.Task, published: q.Publish, Step: api.Step{Name: q.Name, Kind: api.StepSleep, Value: q.Value, Error: q.Error, Question: q.Question,
		DueAt: q.DueAt, Streamed: q.Streamed, Fingerprint: q.Fingerprint, Scope: q.Scope, Retryable: q.Retryable, Outage: q.Outage, Tries: q.Tries}}
	t.change(s, api.StepOpen)
	s.OpenedAt = s.At.Add(-time.Duration(q.TookSeconds * float64(time.Second)))
	progressed := q.Error == "" && !q.Undo && !q.Publish
	if q.Publish {
		_ = json.Unmarshal(q.Value, &t.values) // the SDK sends an object
	}
	switch {
	case q.Undo:
		s.Kind, s.State = api.StepUndo, api.StepDone
	case q.Error != "" && q.DueAt == nil:
		s.Kind, s.State = api.StepValue, api.StepFailed
	case q.Value != nil:
		s.Kind, s.State = api.StepValue, api.StepDone
	case q.Signal:
		s.Kind = api.StepSignal
	case q.Question != nil:
		s.Kind = api.StepQuestion
	case q.Task != nil:
		s.Kind = api.StepChild
		resuming := t.outage.resuming // the child may replace the failed one under another name
		progressed = !t.attach(s, &q) && !resuming
	}
	if progressed && !t.isEffect() {
		t.progress()
	}
}

// endNextWait finishes the first step that has an answer or is due, and reports whether there was one.
func (t *task) endNextWait() bool {
	for _, s := range t.openSteps() {
		switch answer := t.c.answers[s.Name]; {
		case s.Kind == api.StepQuestion && answer != nil:
			t.complete(s, answer)
		case s.DueAt == nil || s.DueAt.After(t.c.now):
			continue
		case s.Kind == api.StepSleep:
			t.complete(s, nil)
		default:
			t.fail(s, "timed_out", "the wait has timed out")
		}
		return true
	}
	return false
}

func (t *task) signal(name string, value json.RawMessage) {
	for n := 1; ; n++ {
		full := name + "#" + strconv.Itoa(n)
		s := cmp.Or(t.steps[full], &step{Step: api.Step{Name: full, Kind: api.StepSignal, State: api.StepOpen, Unread: true}})
		if s.State == api.StepOpen {
			t.complete(s, value)
			return
		}
	}
}

func (t *task) unreadSignals() (signals []api.SignalRequest) {
	for _, s := range t.list(func(s *step) bool { return s.Unread && s.State == api.StepDone }) {
		signals = append(signals, api.SignalRequest{Name: s.Name[:strings.LastIndexByte(s.Name, '#')], Value: s.Value})
	}
	return signals
}

func (t *task) withdraw(names []string) {
	for _, s := range t.list(func(s *step) bool { return slices.Contains(names, s.Name) }) {
		if s.Kind == api.StepQuestion && s.State == api.StepOpen {
			t.fail(s, "withdrawn", "the question was withdrawn")
		} else if s.Kind == api.StepSignal && s.State != api.StepFailed {
			s.Unread, s.DueAt = true, nil
		}
	}
}
