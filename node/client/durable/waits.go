package durable

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/stable"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// Wait describes something that [First] can wait for.
type Wait struct {
	name, kind string
	request    api.StepRequest
	prepare    func(ctx context.Context, fleet string) error // if set, runs before the request is sent
	check      func() error                                  // if set, runs before that in strict mode
	keyWarning *sync.Once                                    // of a child's declaration
	outageWait *time.Duration                                // of a call
	started    bool                                          // nothing waits for the child
	parked     bool                                          // an earlier run has abandoned this wait for a signal
	err        error

	undo        func(name, customer string) Wait // see UndoWith
	claimedUndo *Wait                            // its result, with the full name in its request
}

// Sleep returns after d on the cluster's clock, counted from the first attempt that reached it.
//
// Like every wait, it suspends a task that has nothing else to do. The handler's context then ends,
// the error wraps [client.ErrSuspended], and the handler must return. It is called again when the wait
// is over. If ctx has a deadline, the handler keeps its lease instead.
func Sleep(ctx context.Context, name string, d time.Duration) error {
	_, err := awaitOne[json.RawMessage](ctx, OnSleep(name, d))
	return err
}

// SleepUntil is like [Sleep], with a point in time.
func SleepUntil(ctx context.Context, name string, t time.Time) error {
	_, err := awaitOne[json.RawMessage](ctx, Wait{name: name, kind: api.StepSleep, request: api.StepRequest{DueAt: &t}})
	return err
}

// OnSleep is [Sleep] for [First].
func OnSleep(name string, d time.Duration) Wait {
	return Wait{name: name, kind: api.StepSleep, request: api.StepRequest{DueInSeconds: new(max(d, 0).Seconds())}}
}

// Signal returns the value of the next signal with this name, which may have been sent earlier.
// After a [Timeout], it returns a [*StepError] with the code "timed_out". If ctx ends first, the next wait gets the
// signal. Prefer Timeout, because a replay waits for such deadlines again, and after 15 s gives the signal to an earlier wait.
func Signal[T any](ctx context.Context, name string, options ...Option) (T, error) {
	return awaitSignal[T](ctx, OnSignal(name, options...))
}

// OnSignal is [Signal] for [First]. If it does not win, the next wait for this name gets its signal.
func OnSignal(name string, options ...Option) Wait {
	set, err := stepSettings(name, forSignal, options)
	return Wait{name: name, kind: api.StepSignal, request: api.StepRequest{Signal: true, DueInSeconds: set.timeout}, err: err}
}

// Ask returns a person's answer to a question. Its options are [To], [Schema], [Timeout] and [Identity].
// A replay that asks something else stops the task, so that no answer goes to another question.
func Ask[T any](ctx context.Context, name, text string, options ...Option) (T, error) {
	return awaitOne[T](ctx, OnAnswer(name, text, options...))
}

// OnAnswer is [Ask] for [First]. If it does not win, the question is withdrawn.
func OnAnswer(name, text string, options ...Option) Wait {
	set, err := stepSettings(name, forQuestion, options)
	set.question.Text = text
	return Wait{name: name, kind: api.StepQuestion, request: api.StepRequest{Question: &set.question, Fingerprint: set.fingerprint(context.Background(), nil), DueInSeconds: set.timeout}, err: err}
}

// Call creates a child task once, and returns its result. If the child does not complete, the error
// is a [*StepError]. The child is cancelled when this task ends, unless it is [Detached] or was found by
// its [Key].
func Call[In, Out any](ctx context.Context, name string, task *Declared[In, Out], in In, options ...Option) (Out, error) {
	return awaitOne[Out](ctx, OnCall(name, task, in, options...))
}

// Start is like [Call], but does not wait for the child.
func Start[In, Out any](ctx context.Context, name string, task *Declared[In, Out], in In, options ...Option) error {
	_, err := start(ctx, OnCall(name, task, in, options...), false)
	return err
}

// StartChild is like [Start], and returns the child's ID.
func StartChild[In, Out any](ctx context.Context, name string, task *Declared[In, Out], in In, options ...Option) (id string, err error) {
	return start(ctx, OnCall(name, task, in, options...), true)
}

func start(ctx context.Context, w Wait, needID bool) (id string, err error) {
	w.started = true
	if err := w.claimOwnUndo(ctx); err != nil {
		return "", err
	}
	s, err := begin(ctx, func(s *scope) error { return s.claimWaits(w) })
	if err != nil {
		return "", err
	}
	defer s.end()
	w.request.Name = s.taken[0]
	for err = s.ensure(ctx, s.taken, []Wait{w}); err == nil; err = s.open(nil, w.request) { // the node waits for the child's shard
		switch child, _ := s.run.step(w.request.Name); {
		case child.TaskID == "" && child.State == api.StepFailed: // it was rejected
			return outcome[string](s.run, child.Name, api.StepChild)
		case child.TaskID != "" || child.State != api.StepOpen || !needID:
			return inTurn(s, child.TaskID, nil)
		case ctx.Err() != nil:
			return "", stopError(ctx)
		}
	}
	return "", err
}

// OnCall is [Call] for [First]. A child that does not win keeps running until this task ends.
func OnCall[In, Out any](name string, task *Declared[In, Out], in In, options ...Option) Wait {
	return task.wait(name, in, forChild, options)
}

func (d *Declared[In, Out]) wait(name string, in In, u use, options []Option) Wait {
	set, err := d.settings(in, u, options)
	if err != nil {
		return Wait{err: client.Permanent(fmt.Errorf("%w (step %q)", err, name))}
	}
	spec := &set.spec
	identity := append(stable.Appendf(nil, "%q %q %q ", spec.Action, spec.Target, spec.IdempotencyKey), spec.Input...)
	if spec.Customer != "" {
		identity = stable.Appendf(identity, " %q", spec.Customer)
	}
	sum := sha256.Sum256(identity)
	return Wait{name: name, kind: api.StepChild, prepare: d.putLimit, keyWarning: d.keyWarning, outageWait: set.outageWait, undo: set.undo, check: func() error { return checkPayload("input", in) },
		request: api.StepRequest{Task: spec, Detached: set.detached, Fingerprint: hex.EncodeToString(sum[:16])}}
}

func awaitOne[T any](ctx context.Context, w Wait) (out T, err error) {
	if err := w.claimOwnUndo(ctx); err != nil {
		return out, err
	}
	s, err := begin(ctx, func(s *scope) error {
		err := s.claimWaits(w)
		if !w.parked {
			s.enter(s.taken...)
		}
		return err
	})
	if err != nil {
		return out, err
	}
	defer s.end()
	if w.parked {
		if err := s.run.park(ctx, s.taken[0]); err != nil {
			return out, err
		}
	}
	s.overrideOutageWait(w.outageWait)
	return receive[T](ctx, s, s.taken[0], w)
}

// receive returns the outcome of w, whose step is name.
func receive[T any](ctx context.Context, s *scope, name string, w Wait) (none T, err error) {
	if err := s.ensure(ctx, []string{name}, []Wait{w}); err != nil {
		return none, err
	}
	if err := s.run.await(ctx, 1, name); err != nil {
		return none, err
	}
	// A result that does not fit must not make an effect look failed.
	survivable := w.kind != api.StepChild || !s.run.strict && !api.ExactlyOnce(w.request.Task.Guarantee)
	out, failure := decodeOutcome[T](s.run, name, w.kind, survivable)
	if e, ok := failure.(*StepError); ok && e.Code == "invalid_value" && w.kind == api.StepChild {
		s.run.misfit.Store(e)
	}
	if err = s.deliver(); err == nil && w.kind == api.StepSignal {
		err = s.run.consume(w.name, name)
	}
	if err != nil {
		return none, err
	}
	return out, failure
}

// claimWaits appends the full names of waits to s.taken. Call with the lock held.
func (s *scope) claimWaits(waits ...Wait) error {
	for _, w := range waits {
		if w.err != nil {
			s.freeNames(true)
			return w.err
		}
		op := operation{w.name, w.kind, w.request.Fingerprint}
		if w.kind == api.StepQuestion && op.identity == "" {
			op.identity = questionIdentity(w.request.Question)
		}
		if _, err := s.claim(op); err != nil {
			return err
		}
	}
	return nil
}

// isSaved reports whether the step name already answers the request of w.
func (r *run) isSaved(name string, w *Wait) (bool, error) {
	kept, ok := r.step(name)
	if !ok {
		return false, nil
	}
	if err := r.checkKind(kept, w.kind); err != nil {
		return false, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	q := &w.request
	switch {
	case kept.Question == nil:
		same := !kept.Unread && !kept.Unreached && !r.mu.stale[name] && kept.Fingerprint == q.Fingerprint
		if same {
			delete(r.mu.expected, name)
		}
		return same, nil
	case q.Fingerprint != "" && isOurs(kept.Fingerprint):
		if kept.Fingerprint == q.Fingerprint && kept.Question.To == q.Question.To {
			return true, nil
		}
	case questionIdentity(kept.Question) == questionIdentity(q.Question):
		return true, nil
	case r.protocol3 || r.protocol2 && !r.strict: // the cluster decides
		return false, nil
	}
	return false, r.mismatch(name, "as a question with another text, addressee or identity")
}

// ensure sends the requests that the kept steps do not already answer.
func (s *scope) ensure(ctx context.Context, names []string, waits []Wait) error {
	r := s.run
	if len(waits) == 1 && waits[0].claimedUndo != nil {
		undo := waits[0].claimedUndo
		names = []string{undo.request.Name, names[0]}
		waits = []Wait{*undo, waits[0]}
	}
	var requests []api.StepRequest
	resent := map[int]api.Step{}
	for i, w := range waits {
		if saved, err := r.isSaved(names[i], &w); err != nil {
			return err
		} else if saved {
			continue
		}
		if w.check != nil && r.strict {
			if err := w.check(); err != nil {
				return r.fail(fmt.Errorf("step %q: %w", names[i], err))
			}
		}
		if _, err := json.Marshal(w.request); err != nil { // otherwise it would be retried like an outage
			return r.fail(fmt.Errorf("step %q has an invalid argument: %w", names[i], err))
		}
		if w.prepare != nil {
			if _, err := persist(ctx, r, func(ctx context.Context) (any, error) { return nil, w.prepare(ctx, r.Lease.FleetID) }); err != nil {
				return err
			}
		}
		if before, saved := r.step(names[i]); saved && r.protocol3 {
			resent[i] = before
		}
		r.warnWithoutKey(&w)
		w.request.Name = names[i]
		w.request.OutageWaitSeconds = s.childOutageWait(&w)
		requests = append(requests, w.request)
	}
	if len(requests) == 0 {
		return nil
	}
	if err := s.open(nil, requests...); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, before := range resent {
		s.noteReassigned(&waits[i], &before)
	}
	s.enter(s.steps...) // the response may have replaced a finished step with an open one
	return nil
}

// warnWithoutKey logs the first call of each effect that has no key.
func (r *run) warnWithoutKey(w *Wait) {
	spec := w.request.Task
	if w.kind != api.StepChild || !api.ExactlyOnce(spec.Guarantee) || spec.IdempotencyKey != "" {
		return
	}
	w.keyWarning.Do(func() {
		r.log.Warn("an effect is called without a key, so changed code could repeat it", "layer", "L1",
			"capability", spec.Action+":"+spec.Target, "hint", "pass Key or KeyBy, with an order's ID for example")
	})
}

// Winner is the wait that finished first.
type Winner struct {
	Name  string          // as given to OnSignal, OnSleep, OnAnswer or OnCall
	Value json.RawMessage // empty or null for a sleep
}

// Decode decodes the winner's value into v.
func (w Winner) Decode(v any) error {
	if len(w.Value) == 0 {
		return nil
	}
	return json.Unmarshal(w.Value, v)
}

// First waits until one of waits has finished, and saves which one, so that every replay has the same
// winner. If the winner has failed, First returns its name together with its [*StepError].
func First(ctx context.Context, name string, waits ...Wait) (Winner, error) {
	if len(waits) == 0 {
		return Winner{}, client.Permanent(errors.New("durable: First needs at least one wait"))
	}
	if slices.ContainsFunc(waits, func(w Wait) bool { return w.undo != nil }) {
		return Winner{}, client.Permanent(errors.New("durable: " + undoWithMisplaced))
	}
	s, err := begin(ctx, func(s *scope) (err error) {
		if s.name, err = s.claim(operation{name: name}); err != nil {
			return err
		}
		if err := s.claimWaits(waits...); err != nil {
			return err
		}
		s.enter(s.name)
		return nil
	})
	if err != nil {
		return Winner{}, err
	}
	defer s.end()
	r, names := s.run, s.taken[1:]
	if _, decided := r.step(s.name); !decided {
		if err := s.race(ctx, names, waits); err != nil {
			return Winner{}, err
		}
	}
	won, err := outcome[string](r, s.name, api.StepValue)
	if err != nil {
		return Winner{}, err
	}
	i := slices.Index(names, won)
	if i < 0 {
		return Winner{}, r.differs(s.name, "was won by %q, which it no longer waits for", won)
	}
	r.mu.Lock()
	r.mu.reach(names[:i]...)
	r.mu.reach(names[i+1:]...)
	r.mu.Unlock()
	value, err := receive[json.RawMessage](ctx, s, won, waits[i]) // a retry of the task deletes a winner that failed
	if _, saved := err.(*StepError); err != nil && !saved {
		return Winner{}, err
	}
	return Winner{waits[i].name, value}, err
}

// race saves the name of the step that finishes first as the step s, and withdraws the other signals and questions.
func (s *scope) race(ctx context.Context, names []string, waits []Wait) error {
	r, began := s.run, time.Now()
	if err := s.ensure(ctx, names, waits); err != nil {
		return err
	}
	if err := r.await(ctx, 1, names...); err != nil {
		return err
	}
	var first api.Step
	for _, name := range names {
		if s, _ := r.step(name); s.State != api.StepOpen && (first.Name == "" || s.Seq < first.Seq) {
			first = s
		}
	}
	for _, name := range names { // of a key's messages, the oldest wins
		if s, _ := r.step(name); s.MessageNumber != 0 && s.MessageNumber < first.MessageNumber {
			first = s
		}
	}
	var withdrawn []string
	for i, w := range waits {
		if r.protocol2 && names[i] != first.Name && (w.kind == api.StepSignal || w.kind == api.StepQuestion) {
			withdrawn = append(withdrawn, names[i])
		}
	}
	value, _ := json.Marshal(first.Name) // a string
	return s.open(withdrawn, api.StepRequest{Name: s.name, Value: value, TookSeconds: time.Since(began).Seconds()})
}
