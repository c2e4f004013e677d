package durable

import (
	"context"
	"fmt"
	"net/http"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

const (
	// batchBytes bounds a request with several steps. It is below nginx's default limit on a body.
	batchBytes = 768 << 10
	// requestOverhead is an estimate of a step request's size without its variable fields.
	requestOverhead = 1 << 10
)

// save is a step request that awaits its response.
type save struct {
	request api.StepRequest
	err     error
	done    chan struct{}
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
	for r.notePage(page); page.More; r.notePage(page) {
		after := page.Next
		page, err = persist(r.Context, r, func(ctx context.Context) (api.StepPage, error) { return r.store.Steps(ctx, r.Lease.TaskID, after, 0) })
		if err != nil {
			return fmt.Errorf("durable: cannot read the task's steps: %w", err)
		}
	}
	return nil
}

// notePage records a page of the listing.
func (r *run) notePage(page api.StepPage) {
	r.note(page.Steps...)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.next = max(r.mu.next, page.Next)
}

// note records steps, and ends the waits that they satisfy.
func (r *run) note(steps ...api.Step) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range steps {
		if old, ok := r.mu.steps[s.Name]; ok && old.Seq > s.Seq { // a delayed response
			continue
		}
		r.mu.steps[s.Name] = s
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
func (r *run) post(requests ...api.StepRequest) error {
	if len(requests) == 0 {
		return nil
	}
	saves := make([]*save, len(requests))
	for i, q := range requests {
		saves[i] = &save{request: q, done: make(chan struct{})}
	}
	r.mu.Lock()
	if r.mu.finished {
		r.mu.Unlock()
		return errFinished
	}
	if r.mu.queue = append(r.mu.queue, saves...); !r.mu.saving {
		r.mu.saving = true
		r.writers.Go(r.saveQueued)
	}
	r.mu.Unlock()
	for _, s := range saves {
		if <-s.done; s.err != nil {
			return s.err
		}
	}
	return nil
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
	if batch, r.mu.queue = r.mu.queue[:n:n], r.mu.queue[n:]; n == 0 {
		r.mu.queue, r.mu.saving = nil, false
	}
	return batch
}

// send splits a rejected batch, so that one bad request loses no other step.
func (r *run) send(batch []*save) {
	in := api.StepsRequest{AgentID: r.AgentID, Epoch: r.Lease.Epoch}
	for _, s := range batch {
		in.Steps = append(in.Steps, s.request)
	}
	page, err := persist(r.requests, r, func(ctx context.Context) (api.StepPage, error) { return r.store.SaveSteps(ctx, r.Lease.TaskID, in) })
	if e := rejection(err); e != nil && !leaseLost(e) && len(batch) > 1 {
		r.send(batch[:len(batch)/2])
		r.send(batch[len(batch)/2:])
		return
	}
	if err == nil && len(page.Steps) != len(batch) {
		err = fmt.Errorf("the response has %d steps instead of %d", len(page.Steps), len(batch))
	}
	if err != nil {
		err = r.refused(batch[0].request.Name, err)
	}
	r.note(page.Steps...)
	for _, s := range batch {
		s.err = err
		close(s.done)
	}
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
	case e.Status == http.StatusBadRequest || e.Status == http.StatusUnprocessableEntity || e.Code == "step_differs" || e.Code == "too_many_steps":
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
