package durable

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/internal/stopping"
)

// Undo saves the task that undoes the step or map name. If the workflow fails for good, is cancelled or times out, the
// cluster runs these tasks newest first, even if the worker has died. The workflow then ends as rolled_back, and a
// retry runs it again from the first step that was undone.
//
// Call Undo before its step, so that no cancellation can come between them. The task must therefore succeed if there
// is nothing to undo. Inside a step's function, any name works and the enclosing step counts as undone too. Calling
// Undo in an [Effect] or in an undo task fails that task. For a child with a [Key], use [UndoWith].
func Undo[In, Out any](ctx context.Context, name string, task *Declared[In, Out], in In) error {
	w := task.undoWait(name, in, "")
	s, err := beginUndo(ctx, name, &w)
	if err != nil {
		return err
	}
	defer s.end()
	if err := s.ensure(ctx, s.taken, []Wait{w}); err != nil {
		return err
	}
	return s.deliver()
}

// UndoWith is [Undo] as an option of [Call], [Start] or [StartChild]. The cluster saves the undo and the call together,
// so a workflow that ends before the call cannot undo the child of another workflow with the same [Key]. The undo task
// has the call's [Customer].
func UndoWith[In, Out any](task *Declared[In, Out], in In) Option {
	return option{forChild, undoWithMisplaced, func(s *settings) error {
		s.undo = func(name, customer string) Wait { return task.undoWait(name, in, customer) }
		return nil
	}}
}

const undoWithMisplaced = "the option UndoWith applies only to Call, Start and StartChild; call Undo before the step instead"

// undoWait describes the undo step of the step name.
func (d *Declared[In, Out]) undoWait(name string, in In, customer string) Wait {
	var options []Option
	if customer != "" {
		options = append(options, Customer(customer))
	}
	w := d.wait(name+api.UndoSuffix, in, forChild, options)
	if w.err != nil {
		return w
	}
	w.kind = api.StepUndo
	w.request.Undo = true
	w.request.Task.IdempotencyKey = "" // the cluster gives each undo task its own
	w.request.Task.Deadline = nil      // these would count from now, not from the rollback
	w.request.Task.NotBefore = nil
	return w
}

// beginUndo starts the operation of w, which undoes the step name.
func beginUndo(ctx context.Context, name string, w *Wait) (*scope, error) {
	if w.err != nil {
		return nil, w.err
	}
	s, err := begin(ctx, func(s *scope) error { return s.claimUndo(name, w) })
	if err != nil || s.run.protocol3 {
		return s, err
	}
	defer s.end()
	return nil, s.release(client.Release(errors.New("an undo step needs step protocol 3; finish the cluster's upgrade"), time.Minute))
}

// claimOwnUndo claims the step of the call's [UndoWith] option, if it has one. The call then saves that step with its own.
func (w *Wait) claimOwnUndo(ctx context.Context) error {
	if w.undo == nil {
		return nil
	}
	undo := w.undo(w.name, w.request.Task.Customer)
	s, err := beginUndo(ctx, w.name, &undo)
	if err != nil {
		return err
	}
	defer s.end()
	undo.request.Name = s.taken[0]
	w.claimedUndo = &undo
	return nil
}

// claimUndo claims the step of w, which undoes the step name. Call with the lock held.
func (s *scope) claimUndo(name string, w *Wait) error {
	r := s.run
	if err := checkName(name); err != nil {
		return r.failLocked(err)
	}
	if r.isEffect() {
		return r.failLocked(errors.New("invalid_step: an effect has called Undo; call it in the task that calls the effect"))
	}
	if s.parent.parent == nil {
		r.mu.undoTargets = append(r.mu.undoTargets, name)
	}
	defer s.freeNames(true) // concurrent undos have no values that a replay could swap
	if err := s.claimWaits(*w); err != nil {
		return err
	}
	s.exchangeUndo(w)
	return nil
}

// exchangeUndo keeps a reordered replay from losing an undo. If a new undo takes the position of a saved one, the cluster
// keeps the saved one. When the call of the saved undo follows, it therefore sends the new undo in place of its own.
func (s *scope) exchangeUndo(w *Wait) {
	f, own := s.familyOf(w.name), w.request.Fingerprint
	kept, saved := s.run.mu.steps[s.taken[0]]
	if kept.Fingerprint == own {
		return
	}
	if other, ok := f.displaced[own]; ok {
		delete(f.displaced, own)
		*w = other
	}
	mayBeReplaced := kept.Unreached || strings.Contains(kept.Name, "/") // the cluster then keeps both
	if !saved || mayBeReplaced {
		return
	}
	if f.displaced == nil {
		f.displaced = map[string]Wait{}
	}
	f.displaced[kept.Fingerprint] = *w
}

// checkUndoTargets warns about the undos of a completed handler that name no step. Call with the lock held.
func (r *run) checkUndoTargets() {
	for _, name := range r.mu.undoTargets {
		if !r.mu.used[name] && !r.mu.has(name) {
			r.log.Warn("an undo names no step", "layer", "L1",
				"task", r.Lease.TaskID, "step", name, "hint", "pass Undo the name of the step that it undoes")
		}
	}
}

// reportStopped tells the cluster that a handler which has lost its task no longer acts. Otherwise the first undo task
// waits for one lease period, and the proxy refuses a client that the handler has cached for later tasks.
func (r *run) reportStopped(completed bool) {
	_, unrenewed := errors.AsType[stopping.Unrenewed](context.Cause(r.Context))
	if unrenewed && completed { // the lease may still be valid, and the report would end it
		return
	}
	settles := r.attempt != nil || unrenewed // the settlement then informs the proxy
	proxyWaits := !settles && r.proxy.Load() != nil
	if !r.isRevoked() || !proxyWaits && !r.hasUndos() {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context), lastSave)
	defer cancel()
	if r.waitUntil(ctx, func() bool { return r.functions.Load()+r.timed.Load() == 0 }) {
		_, _ = r.store.Suspend(ctx, r.Lease.TaskID, api.SuspendRequest{AgentID: r.AgentID, Epoch: r.Lease.Epoch}) // it is refused as stale
	}
}

// isRevoked reports whether the handler has lost its lease other than by a suspension.
func (r *run) isRevoked() bool {
	cause := context.Cause(r.Context)
	revoked := errors.Is(cause, client.ErrRevoked) || r.attempt != nil && r.attempt.revoked.Load()
	return revoked && !errors.Is(cause, client.ErrSuspended)
}

func (r *run) hasUndos() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, step := range r.mu.steps {
		if step.Kind == api.StepUndo {
			return true
		}
	}
	return false
}

// TaskKey returns [Attempt.Key], also in a [client.Handler]. Use it there with [Undo], because the key in the lease
// does not change when a rollback is retried.
func TaskKey(ctx context.Context) (string, error) {
	if a := Current(ctx); a != nil {
		return a.Key, nil
	}
	r, err := runOf(ctx)
	if err == nil {
		err = r.stopped(ctx)
	}
	if err != nil {
		return "", err
	}
	return numbered(r.Lease.IdempotencyKey, r.round), nil
}
