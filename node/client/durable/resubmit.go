package durable

// After an attempt fails, the next one submits again each recorded task that has ended without completing. If the handler
// has seen that and gone on to another step, it keeps the task, and so takes the same branch.

import (
	"context"
	"fmt"
	"strings"
	"sync"

	"github.com/quorate/quorate/internal/stable"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client/internal/causes"
)

// Keys of records. All SDKs share them.
const (
	failedRecord   = "!failed" // =EPOCH: the handler has returned an error
	keepRecord     = "!keep"   // =ID: the handler has gone past the task's failure
	dropRecord     = "!drop"   // =ID: cancels a keep
	replacedRecord = "!new:"   // OLD=NEW
)

// maxConcurrentChecks limits the requests in flight for the states of recorded tasks.
const maxConcurrentChecks = 8

// submissions is the part of a [requestLog] that decides which tasks are submitted again.
type submissions struct {
	byID     map[string]*recordedTask
	failures int  // of the handler, as far as they are recorded
	isNew    bool // a request was recorded after the last of them
}

type recordedTask struct {
	failuresBefore int
	replacedBy     string
	kept           bool
	cancelled      bool // by this run, outside its steps
}

func (s *submissions) add(id string) {
	if s.byID == nil {
		s.byID = map[string]*recordedTask{}
	}
	if s.byID[id] == nil {
		s.byID[id] = &recordedTask{failuresBefore: s.failures}
	}
}

// apply takes a saved record.
func (s *submissions) apply(key, value string) {
	old, replaces := strings.CutPrefix(key, replacedRecord)
	switch {
	case key == failedRecord:
		s.failures++
		s.isNew = false
	case key == keepRecord || key == dropRecord:
		s.add(value)
		s.byID[value].kept = key == keepRecord
	case replaces:
		s.add(old)
		s.byID[old].replacedBy = value
		fallthrough
	case !strings.HasPrefix(key, "!"):
		s.add(value)
		s.isNew = true
	}
}

// submissionMatch says what to do with one submission of a handler.
type submissionMatch struct {
	id        string // of the recorded task; empty if a task must be submitted
	key       string // of the record for that new task
	needCheck bool
}

// replaySubmission returns the ID of the task that an equal submission has created, or "", and the submission's digest.
func (l *requestLog) replaySubmission(ctx context.Context, spec *api.TaskSpec) (id, digest string) {
	plain := l.submissionDigest(ctx, spec)
	digest = plain
	if spec.Customer != "" {
		digest = l.digest(ctx, spec.IdempotencyKey, plain, spec.Customer)
	}
	id = l.replay(digest)
	if id == "" && digest != plain { // a deploy that adds the customer must not repeat the submission
		id = l.replay(plain)
	}
	return id, digest
}

func (l *requestLog) matchSubmission(ctx context.Context, spec *api.TaskSpec) submissionMatch {
	id, digest := l.replaySubmission(ctx, spec)
	if input, differs := stable.EarlierJSON(spec.Input); id == "" && differs {
		earlier := *spec
		earlier.Input = input
		id, _ = l.replaySubmission(ctx, &earlier)
	}
	if id == "" {
		return submissionMatch{key: digest}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	tasks := l.submissions.byID
	for n := 0; n < len(tasks) && tasks[id].replacedBy != ""; n++ {
		id = tasks[id].replacedBy
	}
	return submissionMatch{id: id, needCheck: !tasks[id].kept && tasks[id].failuresBefore < l.submissions.failures}
}

func isUnsuccessful(t *api.Task) bool {
	return t.State == "failed" || t.State == "cancelled" || t.State == "timed_out" || t.State == "rolled_back"
}

// check makes m ask for a new task if the recorded one has been unsuccessful.
func (m *submissionMatch) check(ctx context.Context, app *App) error {
	if !m.needCheck {
		return nil
	}
	t, err := persist(ctx, app, func(ctx context.Context) (api.Task, error) { return app.clientFor(ctx).Task(ctx, m.id, 0) })
	if rejection(err) != nil { // the handle's first request deals with it
		return nil
	}
	if isUnsuccessful(&t) {
		*m = submissionMatch{key: replacedRecord + m.id}
	}
	return err
}

// checkMatches returns the error of each match's check.
func checkMatches(ctx context.Context, app *App, matches []submissionMatch) []error {
	errs := make([]error, len(matches))
	slots := make(chan struct{}, maxConcurrentChecks)
	var checks sync.WaitGroup
	for i := range matches {
		if matches[i].needCheck {
			slots <- struct{}{}
			checks.Go(func() {
				errs[i] = matches[i].check(ctx, app)
				<-slots
			})
		}
	}
	checks.Wait()
	return errs
}

// noteSeen records that the handler of ctx, if there is one, has seen the state of t.
func noteSeen(ctx context.Context, t *api.Task, hasCancelled bool) {
	if !hasCancelled && !isUnsuccessful(t) {
		return
	}
	r, err := extend(ctx)
	if err != nil {
		return
	}
	cancelledOutsideSteps := hasCancelled && requestLogOf(ctx) != nil
	l := &r.requestLog
	l.mu.Lock()
	defer l.mu.Unlock()
	task := l.submissions.byID[t.TaskID]
	if task == nil {
		return
	}
	task.cancelled = task.cancelled || cancelledOutsideSteps
	if isUnsuccessful(t) && !task.kept {
		task.kept = true
		l.appendUnsaved(keepRecord + "=" + t.TaskID)
	}
}

// failureRecords returns the records for the handler's error, which is nil after a panic.
func (l *requestLog) failureRecords(err error, epoch uint64) (records []string) {
	returned := map[string]bool{}
	for cause := range causes.All(err) {
		if e, ok := cause.(*FailedError); ok {
			returned[e.TaskID] = true
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.submissions.isNew && l.submissions.failures == 0 { // no request is recorded
		return nil
	}
	for id, task := range l.submissions.byID {
		if task.kept && (task.cancelled || returned[id]) {
			records = append(records, dropRecord+"="+id)
		}
	}
	if l.submissions.isNew || len(records) > 0 {
		records = append(records, fmt.Sprint(failedRecord, "=", epoch))
	}
	return records
}
