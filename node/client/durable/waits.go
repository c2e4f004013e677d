package durable

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// Wait describes something that [First] can wait for.
type Wait struct {
	name, kind string
	request    api.StepRequest
	prepare    func(ctx context.Context, fleet string) error // if set, runs before the request is sent
	err        error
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
// After a [Timeout], it returns a [*StepError] with the code "timed_out".
func Signal[T any](ctx context.Context, name string, options ...Option) (T, error) {
	return awaitOne[T](ctx, OnSignal(name, options...))
}

// OnSignal is [Signal] for [First]. If it does not win, the next wait for this name gets its signal.
func OnSignal(name string, options ...Option) Wait {
	set, err := stepSettings(name, forSignal, options)
	return Wait{name: name, kind: api.StepSignal, request: api.StepRequest{Signal: true, DueInSeconds: set.timeout}, err: err}
}

// Ask returns a person's answer to a question. Its options are [To], [Schema] and [Timeout].
func Ask[T any](ctx context.Context, name, text string, options ...Option) (T, error) {
	return awaitOne[T](ctx, OnAnswer(name, text, options...))
}

// OnAnswer is [Ask] for [First].
func OnAnswer(name, text string, options ...Option) Wait {
	set, err := stepSettings(name, forQuestion, options)
	set.question.Text = text
	return Wait{name: name, kind: api.StepQuestion, request: api.StepRequest{Question: &set.question, DueInSeconds: set.timeout}, err: err}
}

// Call creates a child task once, and returns its result. If the child does not complete, the error
// is a [*StepError]. The child is cancelled when this task ends, unless it is [Detached] or was found by
// its [Key].
func Call[In, Out any](ctx context.Context, name string, task *Declared[In, Out], in In, options ...Option) (Out, error) {
	return awaitOne[Out](ctx, OnCall(name, task, in, options...))
}

// Start is like [Call], but does not wait for the child.
func Start[In, Out any](ctx context.Context, name string, task *Declared[In, Out], in In, options ...Option) error {
	s, err := begin(ctx)
	if err != nil {
		return err
	}
	defer s.end()
	names, err := s.openAll(ctx, OnCall(name, task, in, options...))
	if err != nil {
		return err
	}
	if child, _ := s.run.step(names[0]); child.TaskID == "" && child.State == api.StepFailed { // it was rejected
		_, err = outcome[Out](s.run, child.Name, api.StepChild)
	}
	return err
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
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %q %s", spec.Action, spec.Target, spec.IdempotencyKey, spec.Input))
	return Wait{name: name, kind: api.StepChild, prepare: d.putLimit,
		request: api.StepRequest{Task: spec, Detached: set.detached, Fingerprint: hex.EncodeToString(sum[:16])}}
}

func awaitOne[T any](ctx context.Context, w Wait) (out T, err error) {
	s, err := begin(ctx)
	if err != nil {
		return out, err
	}
	defer s.end()
	names, err := s.openAll(ctx, w)
	if err == nil {
		err = s.run.await(ctx, 1, names...)
	}
	if err != nil {
		return out, err
	}
	if w.kind == api.StepSignal {
		s.run.consume(w.name)
	}
	return outcome[T](s.run, names[0], w.kind)
}

// claimAll returns the full names of waits.
func (s *scope) claimAll(waits []Wait) (names []string, err error) {
	names = make([]string, len(waits))
	for i, w := range waits {
		if w.err != nil {
			return nil, w.err
		}
		if names[i], err = s.claim(w.name, w.kind == api.StepSignal); err != nil {
			return nil, err
		}
	}
	return names, nil
}

// openAll claims the names of waits and makes sure that their steps exist.
func (s *scope) openAll(ctx context.Context, waits ...Wait) ([]string, error) {
	names, err := s.claimAll(waits)
	if err != nil {
		return nil, err
	}
	return names, s.run.ensure(ctx, names, waits)
}

// ensure sends the requests that the kept steps do not already answer.
func (r *run) ensure(ctx context.Context, names []string, waits []Wait) error {
	var requests []api.StepRequest
	for i, w := range waits {
		if kept, ok := r.step(names[i]); ok {
			if err := r.checkKind(kept, w.kind); err != nil {
				return err
			}
			if !kept.Unread && kept.Fingerprint == w.request.Fingerprint {
				continue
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
		w.request.Name = names[i]
		requests = append(requests, w.request)
	}
	if r.attempt != nil && len(requests) > 0 {
		defer r.attempt.freeSlotAfter(suspendAfter)() // a quota may hold children back until others have run
	}
	return r.open(requests...)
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
	s, err := begin(ctx, name)
	if err != nil {
		return Winner{}, err
	}
	defer s.end()
	r := s.run
	names, err := s.claimAll(waits)
	if err != nil {
		return Winner{}, err
	}
	if _, decided := r.step(s.name); !decided {
		if err := r.race(ctx, s.name, names, waits); err != nil {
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
	if err = r.ensure(ctx, names[i:i+1], waits[i:i+1]); err == nil { // a retry of the task deletes a winner that failed
		err = r.await(ctx, 1, won)
	}
	if err != nil {
		return Winner{}, err
	}
	if waits[i].kind == api.StepSignal {
		r.consume(waits[i].name)
	}
	value, err := outcome[json.RawMessage](r, won, waits[i].kind)
	return Winner{waits[i].name, value}, err
}

// race saves the name of the step that finishes first as the step name.
func (r *run) race(ctx context.Context, name string, names []string, waits []Wait) error {
	began := time.Now()
	if err := r.ensure(ctx, names, waits); err != nil {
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
	value, _ := json.Marshal(first.Name) // a string
	return r.open(api.StepRequest{Name: name, Value: value, TookSeconds: time.Since(began).Seconds()})
}
