package durable

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

const (
	longPoll = 20 * time.Second // well below the read timeout of common proxies
	lastRead = time.Second      // past a wait's deadline, to read the task's state
)

// Handle is a submitted task.
type Handle[Out any] struct {
	ID  string // or the key that was passed to [Declared.Handle]
	app *App
	key *keyLookup // nil for an ID

	replayed *replayedTask // nil unless an earlier run of the handler has made the submission
}

// FailedError describes a task that finished as failed, cancelled, timed_out or rolled_back.
type FailedError struct{ TaskID, State, Reason string }

func (e *FailedError) Error() string {
	return strings.TrimSuffix(fmt.Sprintf("task %s is %s: %s", e.TaskID, e.State, e.Reason), ": ")
}

// Result waits for the task, through any outage. If the task does not complete, the error is a
// [*FailedError]. If ctx's deadline passes while an effect's outcome is unknown, the error also wraps
// [client.ErrInDoubt].
//
// A handler that waits here needs no slot, so the awaited task can run on the same worker.
func (h *Handle[Out]) Result(ctx context.Context) (out Out, err error) {
	if a := Current(ctx); a != nil {
		a.countWait(1)
		defer a.countWait(-1)
	}
	t, err := h.await(ctx)
	if err != nil {
		return out, h.explain(ctx, err)
	}
	switch {
	case t.State != "completed":
		return out, &FailedError{cmp.Or(t.TaskID, h.ID), t.State, t.LastError}
	case t.Evicted && t.Pruned:
		err = errors.New("its result was pruned for lack of disk space")
	case t.Evicted:
		err = errors.New("retention has deleted its result")
	case t.Erased:
		err = errors.New("its result was erased")
	case len(t.Result) > 0:
		err = json.Unmarshal(t.Result, &out)
	}
	if err != nil {
		return out, fmt.Errorf("durable: task %s has completed, but: %w", h.ID, err)
	}
	return out, nil
}

// await returns the finished task, and logs the errors after which it is retried.
func (h *Handle[Out]) await(ctx context.Context) (t api.Task, err error) {
	for reported := ""; t.CompletedAt == nil && err == nil; {
		if t.Retrying() && t.LastError != reported {
			reported = t.LastError
			h.app.log.Warn("the awaited task is being retried", "layer", "L1", "task", t.TaskID, "error", t.LastError)
		}
		t, err = persist(ctx, h.app, func(ctx context.Context) (api.Task, error) { return h.task(ctx, longPoll) })
	}
	return t, err
}

func (h *Handle[Out]) task(ctx context.Context, wait time.Duration) (api.Task, error) {
	t, err := request(ctx, h, func(id string) (api.Task, error) { return h.app.clientFor(ctx).Task(ctx, id, wait) })
	noteSeen(ctx, &t, false)
	return t, err
}

// explain adds the task's state to the error of a wait that timed out.
func (h *Handle[Out]) explain(ctx context.Context, err error) error {
	if !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastRead)
	defer cancel()
	switch t, readErr := h.Status(last); {
	case readErr != nil:
		return err
	case t.State == "unknown":
		return fmt.Errorf("%w: a verifier or a person must resolve task %s: %w", client.ErrInDoubt, h.ID, context.DeadlineExceeded)
	case t.Retrying():
		return fmt.Errorf("durable: task %s is still %s after %s: %w", h.ID, t.State, api.ErrorCause(t.LastError), context.DeadlineExceeded)
	default:
		return fmt.Errorf("durable: task %s is still %s: %w", h.ID, t.State, context.DeadlineExceeded)
	}
}

// Cancel cancels the task and returns its state, which is "unknown" for an effect that was running.
func (h *Handle[Out]) Cancel(ctx context.Context, reason string) (state string, err error) {
	t, err := request(ctx, h, func(id string) (api.Task, error) { return h.app.clientFor(ctx).Cancel(h.app.traced(ctx), id, reason) })
	if e := rejection(err); e != nil && e.Status == http.StatusConflict { // it has already ended
		t, err = h.Status(ctx)
	}
	noteSeen(ctx, &t, err == nil)
	return t.State, err
}

// Retry runs a task that has not completed again, or wakes a suspended one. Unless fromStep is empty, that
// step and all later ones run again too. Effects are repeated only if they were undone.
//
// If other steps ran after the failure, the error has the code retry_needs_choice. Pass fromStep, or use [Handle.ForceRetry].
func (h *Handle[Out]) Retry(ctx context.Context, fromStep string) error {
	_, err := request(ctx, h, func(id string) (api.Task, error) {
		return h.app.clientFor(ctx).RetryFrom(h.app.traced(ctx), id, fromStep)
	})
	return err
}

// ForceRetry continues from a failure although the workflow has gone past it. Use it only if the work before the
// failure still stands.
func (h *Handle[Out]) ForceRetry(ctx context.Context) error {
	_, err := request(ctx, h, func(id string) (api.Task, error) { return h.app.clientFor(ctx).ForceRetry(h.app.traced(ctx), id) })
	return err
}

// Fork copies the task with the steps before fromStep, or with those that a retry keeps if that is empty.
// The copy does not repeat the original's effects. Its only option is [Key].
func (h *Handle[Out]) Fork(ctx context.Context, fromStep string, options ...Option) (*Handle[Out], error) {
	return h.fork(ctx, api.ForkRequest{FromStep: fromStep}, options)
}

// ForceFork is like [Handle.ForceRetry], in a copy of the task. Its only option is [Key].
func (h *Handle[Out]) ForceFork(ctx context.Context, options ...Option) (*Handle[Out], error) {
	return h.fork(ctx, api.ForkRequest{Force: true}, options)
}

func (h *Handle[Out]) fork(ctx context.Context, in api.ForkRequest, options []Option) (*Handle[Out], error) {
	set, err := stepSettings(in.FromStep, forSend, options)
	if err != nil {
		return nil, err
	}
	in.Key = set.spec.IdempotencyKey
	t, err := request(ctx, h, func(id string) (api.Task, error) { return h.app.clientFor(ctx).Fork(h.app.traced(ctx), id, in) })
	if err != nil {
		return nil, err
	}
	return &Handle[Out]{ID: t.TaskID, app: h.app}, nil
}

// Status returns the task's current state.
func (h *Handle[Out]) Status(ctx context.Context) (api.Task, error) {
	return h.task(h.app.traced(ctx), 0)
}

// Logs returns the retained log text of the task's attempts.
func (h *Handle[Out]) Logs(ctx context.Context) (string, error) {
	log, err := request(ctx, h, func(id string) (api.TaskLog, error) { return h.app.clientFor(ctx).Log(h.app.traced(ctx), id, "", 0) })
	var text strings.Builder
	for _, a := range log.Attempts {
		text.WriteString(a.Text)
	}
	return text.String(), err
}
