package durabletest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/client/durable/internal/bridge"
)

// ErrWaiting is wrapped by the error of a run that needs a signal, an answer or a child's outcome.
var ErrWaiting = errors.New("durabletest: the task is waiting")

// Run is a task and its children. Only [Run.Result] and [Run.Advance] run handlers, and must not be called
// concurrently. They also return the errors of the other methods.
type Run[Out any] struct {
	c    *cluster
	root *task
}

// New submits a task to a new in-memory cluster, which lasts until ctx ends.
func New[In, Out any](ctx context.Context, declared *durable.Declared[In, Out], in In, options ...durable.Option) *Run[Out] {
	app, spec, err := bridge.Submission(declared, in, options)
	c := newCluster(ctx, app)
	c.err = errors.Join(err, c.serve())
	c.root = c.create(spec)
	return &Run[Out]{c, c.root}
}

// Signal sends a signal to the task.
func (r *Run[Out]) Signal(name string, value any) *Run[Out] {
	defer r.c.lock()()
	if r.root.finished() {
		r.c.err = fmt.Errorf("durabletest: cannot send the signal %q, because the task is %s", name, r.root.State)
	}
	r.root.signal(name, r.c.encode(value))
	return r
}

// Answer answers the questions with this full step name, such as "ok", "ok~2" or "tool/ok", when they are asked.
func (r *Run[Out]) Answer(name string, value any) *Run[Out] {
	defer r.c.lock()()
	r.c.answers[name] = r.c.encode(value)
	return r
}

// Supply replaces the handler of the children and undo tasks with this full step name or capability. If outcome is an
// error, they fail with it. Otherwise it is their result.
//
// It replaces no step's function. The app's logger gets a warning about a name that matches neither a child nor a
// handler of the app.
func (r *Run[Out]) Supply(stepOrCapability string, outcome any) *Run[Out] {
	defer r.c.lock()()
	r.c.outcomes[stepOrCapability] = outcome
	return r
}

// Proxy makes h serve the calls through [durable.Proxy] with this credential. Call it once for each.
func (r *Run[Out]) Proxy(credential string, h http.Handler) *Run[Out] {
	r.c.routes.Handle("/v1/proxy/"+credential+"/", http.StripPrefix("/v1/proxy/"+credential, h))
	return r
}

// Deploy makes the run resume with the handlers of app. Each app counts as other code.
func (r *Run[Out]) Deploy(app *durable.App) *Run[Out] {
	defer r.c.lock()()
	r.c.app = app
	for _, t := range r.c.tasks {
		t.suspension = nil
	}
	return r
}

// Cancel cancels the task, unless it has ended. The next Result or Advance runs its undo tasks.
func (r *Run[Out]) Cancel(reason string) *Run[Out] {
	defer r.c.lock()()
	if !r.root.finished() && r.root.State != rollingBack {
		r.root.finish(cancelled, nil, reason)
	}
	return r
}

// Retry is [durable.Handle.Retry] for a task that has ended without completing.
func (r *Run[Out]) Retry(fromStep string) error {
	defer r.c.lock()()
	return r.root.requestRetry(fromStep, false)
}

// ForceRetry is like [Run.Retry], but also retries a failure that the workflow has gone past.
func (r *Run[Out]) ForceRetry() error {
	defer r.c.lock()()
	return r.root.requestRetry("", true)
}

// Attempts returns the number of the task's latest attempt.
func (r *Run[Out]) Attempts() int {
	defer r.c.lock()()
	return r.root.Attempts
}

// Advance runs the task while d of virtual time passes. With 0, it runs until the task waits.
func (r *Run[Out]) Advance(d time.Duration) error {
	defer r.c.lock()()
	return r.c.run(r.c.now.Add(d))
}

// Result runs the task to its end, and lets sleeps and timeouts expire. If it does not complete, the error
// is a [*durable.FailedError] or wraps [ErrWaiting]. After the latter, supply what is missing and call it again.
func (r *Run[Out]) Result() (out Out, err error) {
	defer r.c.lock()()
	if err := r.c.run(time.Time{}); err != nil {
		return out, err
	}
	switch t := r.root; {
	case t.State == completed:
		err = json.Unmarshal(t.Result, &out)
		return out, err
	case t.finished():
		return out, &durable.FailedError{TaskID: t.TaskID, State: t.State, Reason: t.LastError}
	}
	return out, fmt.Errorf("%w for %s; use Signal, Answer or Supply", ErrWaiting, strings.Join(r.c.missing(), ", "))
}

// State returns the task's final state, or "waiting".
func (r *Run[Out]) State() string {
	defer r.c.lock()()
	if r.root.finished() {
		return r.root.State
	}
	return "waiting"
}

// Steps returns the task's steps, in the order of their last change.
func (r *Run[Out]) Steps() []api.Step {
	defer r.c.lock()()
	return r.root.page(0).Steps
}

// Effects returns the effects that have been started or supplied, in the order of their creation.
func (r *Run[Out]) Effects() (effects []api.Task) {
	defer r.c.lock()()
	for _, t := range r.c.tasks {
		if t.isEffect() && t.Epoch > 0 {
			effects = append(effects, t.Task)
		}
	}
	return effects
}

// UnreadSignals returns the signals that the handler has not received.
func (r *Run[Out]) UnreadSignals() []api.SignalRequest {
	defer r.c.lock()()
	return r.root.unreadSignals()
}

// Elapsed returns the virtual time that has passed.
func (r *Run[Out]) Elapsed() time.Duration {
	defer r.c.lock()()
	return r.c.now.Sub(r.c.began)
}

// File returns the content of a file that the task has stored, or nil.
func (r *Run[Out]) File(name string) []byte {
	defer r.c.lock()()
	return r.root.files[name]
}

// Logs returns the task's log.
func (r *Run[Out]) Logs() string {
	defer r.c.lock()()
	return r.root.log.String()
}
