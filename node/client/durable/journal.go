package durable

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/internal/retrywatch"
)

const (
	// batchBytes bounds a request with several steps. It is below nginx's default limit on a body.
	batchBytes = 768 << 10
	// requestOverhead is an estimate of a step request's size without its variable fields.
	requestOverhead = 1 << 10
	// quotaWait is how long a handler waits for a quota to admit its children, and then the delay of its release.
	quotaWait = 2 * time.Second
)

// save is a step request that awaits its response.
type save struct {
	request   api.StepRequest
	withdrawn []string
	withNext  bool // it is the undo of the next request, and must not be sent without it
	err       error
	done      chan struct{}
}

func (s *save) size() int {
	q := &s.request
	n := requestOverhead + len(q.Value) + len(q.Error)
	if q.Task != nil {
		n += len(q.Task.Input) + len(q.Task.Context) + len(q.Task.Description)
	}
	if q.Question != nil {
		n += len(q.Question.Text) + len(q.Question.Schema)
	}
	return n
}

// readKept reads the steps of earlier attempts. A lease from a stream does not say whether there are any.
func (r *run) readKept() (err error) {
	page := api.StepPage{More: !r.Complete}
	if r.Lease.KeptSteps != nil {
		page = *r.Lease.KeptSteps
	}
	for r.noteKept(page); page.More; r.noteKept(page) {
		after := page.Next
		page, err = persist(r.Context, r, func(ctx context.Context) (api.StepPage, error) { return r.store.Steps(ctx, r.Lease.TaskID, after, 0) })
		if err != nil {
			return fmt.Errorf("durable: cannot read the task's steps: %w", err)
		}
	}
	protocol := max(r.Lease.StepProtocol, page.StepProtocol)
	version := ""
	if r.Version != nil {
		version = r.Version()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.protocol2 = protocol >= api.StepProtocol
	r.protocol3 = protocol >= api.StepProtocol3
	if r.attempt == nil && page.Revision > 0 { // only an App declares revisions
		return r.declineLocked(newerRevision(page.Revision, 0))
	}
	r.reportsOutages = r.Lease.LedgerFormat >= api.OutageFormat
	r.afterOutage = page.Outage
	r.round = page.Round
	r.replayed = r.mu.next
	r.mu.newVersion = page.Next > 0 && version != "" && version != page.Version
	if r.protocol3 {
		r.compareCode(&page, version)
	}
	for name, s := range r.mu.steps {
		// A handler skips the children before its checkpoint on purpose, so an identical call is a new one.
		if c := r.Lease.Checkpoint; c == nil || r.strict || c.SavedAt != nil && s.OpenedAt.After(*c.SavedAt) {
			r.mu.expect(name)
		}
		if !s.Unread && !s.Unreached && cmp.Or(s.OpenedAt.Compare(r.last.OpenedAt), cmp.Compare(s.Seq, r.last.Seq)) > 0 {
			r.last = s
		}
		if !s.Unread && s.OpenedAt.After(r.lastOpened) {
			r.lastOpened = s.OpenedAt
		}
	}
	return nil
}

func (r *run) noteKept(page api.StepPage) {
	r.requestLog.add(page.Requests, true)
	r.notePage(page)
}

// notePage records a page of the listing.
func (r *run) notePage(page api.StepPage) {
	r.note(page.Steps...)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.next = max(r.mu.next, page.Next)
	close(r.mu.listed)
	r.mu.listed = make(chan struct{})
}

// note records steps, and ends the waits that they satisfy.
func (r *run) note(steps ...api.Step) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range steps {
		if old, ok := r.mu.steps[s.Name]; !ok {
			r.mu.index(s.Name)
		} else if old.Seq > s.Seq { // a delayed response
			continue
		}
		r.mu.steps[s.Name] = s
		r.mu.noteSuccess(&s)
		r.advanceTurn(&s)
		if w := r.mu.awaited[s.Name]; w != nil && s.State != api.StepOpen {
			delete(r.mu.awaited, s.Name)
			if w.need--; w.need == 0 {
				r.endWait(w)
			}
		}
	}
}

func (r *run) step(name string) (api.Step, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s, ok := r.mu.steps[name]
	return s, ok
}

// post sends requests, together with those of other goroutines, and records the resulting steps.
// The waits in withdrawn end with the first request.
func (s *scope) post(withdrawn []string, requests ...api.StepRequest) error {
	r, saves := s.run, make([]*save, len(requests))
	for i, q := range requests {
		s.identify(&q)
		saves[i] = &save{request: q, withNext: q.Undo && i+1 < len(requests), done: make(chan struct{})}
	}
	saves[0].withdrawn = withdrawn
	r.attempt.endReplay()
	r.mu.Lock()
	if r.mu.finished {
		r.mu.Unlock()
		return errFinished
	}
	r.enqueue(saves...)
	r.mu.Unlock()
	for _, pending := range saves {
		<-pending.done
		if errors.Is(pending.err, errThrottled) {
			return s.release(client.Release(pending.err, quotaWait))
		}
		if pending.err != nil {
			return pending.err
		}
	}
	return nil
}

// enqueue starts to send requests. Call with the lock held.
func (r *run) enqueue(saves ...*save) {
	r.mu.queue = append(r.mu.queue, saves...)
	if !r.mu.saving {
		r.mu.saving = true
		r.writers.Go(r.saveQueued)
	}
}

func (r *run) saveQueued() {
	for batch := r.nextBatch(); len(batch) > 0; batch = r.nextBatch() {
		r.send(batch)
	}
}

func (r *run) nextBatch() (batch []*save) {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := 0
	for bytes := 0; n < min(len(r.mu.queue), api.MaxStepBatch); n++ {
		if bytes += r.mu.queue[n].size(); bytes > batchBytes && n > 0 {
			break
		}
	}
	n = batchEnd(r.mu.queue, n)
	if batch, r.mu.queue = r.mu.queue[:n:n], r.mu.queue[n:]; n == 0 {
		r.mu.queue, r.mu.saving = nil, false
	}
	return batch
}

// batchEnd returns n, or the nearest length of a first batch that keeps an undo together with its call.
func batchEnd(saves []*save, n int) int {
	switch {
	case n == 0 || !saves[n-1].withNext:
		return n
	case n == 1:
		return 2
	}
	return n - 1
}

// send splits a rejected batch, so that one bad request loses no other step.
func (r *run) send(batch []*save) {
	in := r.requestFor(batch)
	page, err := r.saveSteps(in)
	half := batchEnd(batch, len(batch)/2)
	divisible := half > 0 && half < len(batch)
	if e := rejection(err); e != nil && !leaseLost(e) && divisible {
		r.send(batch[:half])
		r.send(batch[half:])
		return
	}
	if err == nil && len(page.Steps) != len(batch) {
		err = fmt.Errorf("the response has %d steps instead of %d", len(page.Steps), len(batch))
	}
	if err == nil {
		r.acknowledge(in)
	} else if !errors.Is(err, errThrottled) {
		err = r.refused(batch[0].request.Name, err)
	}
	r.note(page.Steps...)
	for _, s := range batch {
		s.err = err
		close(s.done)
	}
}

func isChild(q api.StepRequest) bool { return q.Task != nil && !q.Undo }

// requestFor returns the request for a batch, with the run's findings at this moment.
func (r *run) requestFor(batch []*save) api.StepsRequest {
	in := api.StepsRequest{AgentID: r.AgentID, Epoch: r.Lease.Epoch, Steps: make([]api.StepRequest, len(batch))}
	for i, s := range batch {
		in.Steps[i] = s.request
		in.Withdrawn = append(in.Withdrawn, s.withdrawn...)
	}
	if r.protocol2 {
		r.mu.Lock()
		defer r.mu.Unlock()
		in.Mismatched, in.Reached = r.mu.mismatched, r.mu.reached
		in.Code = r.mu.newCode
		if len(batch) == 0 { // after the last save
			in.Uncaught = r.mu.uncaught
		}
		if slices.ContainsFunc(in.Steps, isChild) {
			in.Unreached = r.mu.markUnreached()
			in.Replaying = r.replaying() && (r.strict || r.Lease.Checkpoint == nil) // after a checkpoint, a handler skips steps
		}
	}
	return in
}

// acknowledge records that the cluster has applied a request.
func (r *run) acknowledge(in api.StepsRequest) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.saved = r.mu.saved || !r.repeatsSavedTasks(in.Steps)
	r.mu.newVersion = false
	r.mu.newCode = ""
	r.mu.mismatched = r.mu.mismatched[min(len(in.Mismatched), len(r.mu.mismatched)):]
	r.mu.reached = r.mu.reached[min(len(in.Reached), len(r.mu.reached)):]
	r.mu.unreached = r.mu.unreached[len(in.Unreached):]
	for i := range in.Steps {
		delete(r.mu.stale, in.Steps[i].Name)
	}
	for _, name := range in.Withdrawn {
		r.mu.stale[name] = true
	}
}

// repeatsSavedTasks reports whether the requests only repeat saved children and undos. Every run resends those whose
// fingerprint a deploy has changed, so the test runner would replay forever if they counted as new. Call with the lock held.
func (r *run) repeatsSavedTasks(requests []api.StepRequest) bool {
	for i := range requests {
		_, known := r.mu.steps[requests[i].Name]
		if !known || requests[i].Task == nil {
			return false
		}
	}
	return len(requests) > 0
}

// sendFindings reports uncaught errors, mismatches and the code version before the lease ends, if no save has done so.
func (r *run) sendFindings() {
	r.mu.Lock()
	found := r.mu.newVersion || len(r.mu.mismatched)+len(r.mu.reached)+len(r.mu.uncaught) > 0
	declined := r.protocol3 && r.mu.unreadable // the next worker must find the steps as they were
	due := found && r.protocol2 && !declined
	r.mu.Unlock()
	if due {
		in := r.requestFor(nil)
		if _, err := r.saveSteps(in); err == nil {
			r.acknowledge(in)
		} else if e := rejection(err); e != nil && e.Code == "step_differs" { // the outcome depends on no other error
			_ = r.decline(errors.New(describe(e)))
		}
	}
}

var errThrottled = errors.New("the task's children must wait")

// saveSteps frees the handler's slot while the cluster responds with 429, because the quota may be full of
// tasks that need this worker. It gives up on children after quotaWait, but not on values alone, whose
// functions would run again.
func (r *run) saveSteps(in api.StepsRequest) (api.StepPage, error) {
	ctx, giveUp := context.WithCancelCause(r.requests)
	defer giveUp(nil)
	throttled := false
	observe := func(err error) {
		e, ok := errors.AsType[*api.Error](err)
		if !ok || e.Status != http.StatusTooManyRequests || throttled {
			return
		}
		throttled = true
		r.attempt.countWait(1)
		if repeatable(r.Lease.Guarantee) && slices.ContainsFunc(in.Steps, isChild) {
			wait := quotaWait
			if r.Context.Err() != nil { // an earlier batch has waited
				wait = 0
			}
			time.AfterFunc(wait, func() { giveUp(errThrottled) })
		}
	}
	page, err := persist(retrywatch.With(ctx, observe), r, func(ctx context.Context) (api.StepPage, error) {
		page, err := r.store.SaveSteps(ctx, r.Lease.TaskID, in)
		observe(err)
		return page, err
	})
	if throttled {
		r.attempt.countWait(-1)
	}
	return page, err
}

// leaseLost reports whether e says that the agent no longer holds the task.
func leaseLost(e *api.Error) bool {
	return e.Status == http.StatusConflict && e.Code != "step_differs" && e.Code != "too_many_steps" && e.Code != "upgrade_not_finished" || e.Code == "task_not_found"
}

// refused handles the failure of a write for the step name. Unless the step is only too large, it
// stops the handler: if that continued without the step, a replay could take another path.
func (r *run) refused(name string, err error) error {
	e := rejection(err)
	switch {
	case e == nil:
		r.Stop(fmt.Errorf("durable: step %q was not saved: %w", name, err))
	case leaseLost(e):
		r.Stop(fmt.Errorf("%w: %v", client.ErrRevoked, err))
	case e.Status == http.StatusRequestEntityTooLarge && e.Code != "too_many_steps":
		return tooLarge{e}
	case e.Code == "step_differs":
		return r.decline(fmt.Errorf("step %q: %s", name, describe(e)))
	case e.Status == http.StatusBadRequest || e.Status == http.StatusUnprocessableEntity || e.Code == "too_many_steps":
		return r.fail(fmt.Errorf("step %q: %s", name, describe(e)))
	default:
		r.Stop(fmt.Errorf("durable: step %q was not saved: %s", name, describe(e)))
	}
	return stopError(r.Context)
}

// tooLarge is the rejection of a step's size by the cluster or by a proxy.
type tooLarge struct{ rejection *api.Error }

func (e tooLarge) Error() string { return "it is too large: " + describe(e.rejection) }

// describe returns the code, detail and hint of e, for a task's error text.
func describe(e *api.Error) string {
	if e.Hint == "" {
		return e.Code + ": " + e.Detail
	}
	return e.Code + ": " + e.Detail + "; " + e.Hint
}
