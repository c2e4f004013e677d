package durable

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// Step calls fn and saves its result on a quorum, unless an earlier attempt has done so. It returns
// the saved value, decoded from JSON. A name that the handler uses again becomes name~2, name~3 and so on.
// A replay finds a call's step among these by its input; see [Identity] and [Config.Strict]. The input is
// read for that, so no other goroutine may modify it. Concurrent goroutines must use different names.
//
// A failing fn is tried three times (see [Retries], [RetryDelay], [Timeout] and [OutageWait]), or once if its error is
// [client.Permanent] or a service has rejected its request as too large.
// A Retry-After of up to a minute is waited out. The error is then saved and returned as a [*StepError].
// Any other error means that the handler must return: its context has ended, or fn has returned [client.Release]. If fn has
// used its context and that was cancelled, its result is not saved, because it may be incomplete.
//
// In the handler of an [Effect], fn is tried once by default, and [client.NotDone] is not saved.
func Step[In, Out any](ctx context.Context, name string, fn func(context.Context, In) (Out, error), in In, options ...Option) (out Out, err error) {
	set, err := stepSettings(name, forStep, options)
	if err != nil {
		return out, err
	}
	s, err := beginStep(ctx, name, &set, in)
	if err != nil {
		return out, err
	}
	defer s.end()
	out, err = compute(ctx, s, &set, false, func(ctx context.Context) (Out, error) { return fn(ctx, in) })
	return inTurn(s, out, err)
}

// Do is like [Step], for a function without an input. Its calls match by position, so pass [Identity] if fn
// captures a variable whose order can vary, such as the key of a map. Strict mode requires it for a repeated name.
func Do[Out any](ctx context.Context, name string, fn func(context.Context) (Out, error), options ...Option) (out Out, err error) {
	return Step(ctx, name, func(ctx context.Context, _ any) (Out, error) { return fn(ctx) }, nil, options...)
}

// inTurn returns the outcome of s when it is its turn. Decoding comes first, because its duration varies.
func inTurn[Out any](s *scope, out Out, err error) (none Out, _ error) {
	if _, saved := err.(*StepError); saved || err == nil {
		if err := s.deliver(); err != nil {
			return none, err
		}
	}
	return out, err
}

// replays reports whether the step s is saved. The children inside it then count as reached.
func (s *scope) replays() bool {
	r := s.run
	r.mu.Lock()
	defer r.mu.Unlock()
	step, saved := r.mu.steps[s.name]
	if !saved || step.Kind == api.StepFile && step.State == api.StepOpen { // an upload has broken off
		return false
	}
	r.mu.reach(r.mu.below[s.name]...)
	return true
}

// compute returns the value of the step s, and calls fn if there is none yet.
func compute[Out any](ctx context.Context, s *scope, set *settings, streamed bool, fn func(context.Context) (Out, error)) (out Out, err error) {
	r := s.run
	if s.replays() {
		s.reportReplay(ctx, set)
		return outcome[Out](r, s.name, api.StepValue)
	}
	began := time.Now()
	last, err := s.try(ctx, set, func(ctx context.Context) (any, error) { return fn(ctx) })
	if err != nil {
		return out, err
	}
	value, _ := last.value.(Out) // fails for a nil interface, and after a timeout
	failure := last.failure
	retryable := failure != nil && r.isEffect() && r.protocol2 && r.attempt != nil && !client.Failure(failure, nil).NoRetry
	q := api.StepRequest{Name: s.name, Fingerprint: s.fingerprint, Streamed: streamed, TookSeconds: time.Since(began).Seconds(), Tries: last.tries}
	if failure == nil {
		q.Value, failure = encodeValue(value)
	} else {
		r.classify(&q, set, &last)
	}
	if failure == nil {
		if value, err = roundTrip(s, value, q.Value); err != nil { // fn has succeeded, so this must not look like its failure
			return out, r.fail(fmt.Errorf("invalid_value: step %q cannot be saved: %w", s.name, err))
		}
	}
	if err := s.saveOutcome(q, failure); err != nil {
		return out, err
	}
	if saved, _ := r.step(s.name); failure == nil && bytes.Equal(saved.Value, q.Value) {
		return value, nil
	}
	out, err = outcome[Out](r, s.name, api.StepValue)
	if e, ok := err.(*StepError); ok && retryable {
		e.retryable = true
	}
	return out, err
}

func encodeValue(v any) (json.RawMessage, error) {
	b, err := json.Marshal(v)
	if err != nil {
		return nil, fmt.Errorf("its value is not JSON: %w", err)
	}
	if len(b) > api.MaxStepValueBytes {
		return nil, errValueTooLarge
	}
	return b, nil
}

var errValueTooLarge = fmt.Errorf("its value is too large: the limit is %d bytes of JSON; store it with File", api.MaxStepValueBytes)

// saveOutcome saves q's value, or the failure if there is one. A value that is rejected for its size
// becomes the step's failure, so that the function does not run again.
func (s *scope) saveOutcome(q api.StepRequest, failure error) error {
	if failure == nil {
		err := s.post(nil, q)
		if _, large := errors.AsType[tooLarge](err); !large {
			return err
		}
		failure = err
	}
	q.Value, q.Streamed, q.Error = nil, false, errorWithCauses(failure)
	return s.open(nil, q)
}

// open is like post for requests that have no smaller form.
func (s *scope) open(withdrawn []string, requests ...api.StepRequest) error {
	err := s.post(withdrawn, requests...)
	if _, large := errors.AsType[tooLarge](err); large {
		return s.run.fail(fmt.Errorf("step %q: %w", requests[0].Name, err))
	}
	return err
}

// checkKind ends the attempt if a kept step has another kind than the code expects.
func (r *run) checkKind(s api.Step, kind string) error {
	failedFile := kind == api.StepFile && s.Kind == api.StepValue && s.State == api.StepFailed
	if s.Kind != kind && !failedFile {
		return r.differs(s.Name, "was saved as a %s, but is now a %s", s.Kind, kind)
	}
	return nil
}

// outcome returns the value or the error of a finished step.
func outcome[Out any](r *run, name, kind string) (Out, error) {
	return decodeOutcome[Out](r, name, kind, false)
}

// decodeOutcome is like outcome. A value of the wrong type is a [*StepError] if survivable, and otherwise ends the attempt.
func decodeOutcome[Out any](r *run, name, kind string, survivable bool) (out Out, err error) {
	s, _ := r.step(name)
	if err := r.checkKind(s, kind); err != nil {
		return out, err
	}
	if s.State == api.StepFailed {
		return out, savedError(&s)
	}
	if len(s.Value) == 0 {
		return out, nil
	}
	var decoded Out
	switch err := json.Unmarshal(s.Value, &decoded); {
	case err == nil && kind == api.StepValue:
		return decoded, r.checkFields(s, decoded)
	case err == nil:
		return decoded, nil
	case !survivable || !r.mayReject(s):
		return out, r.cannotRead(name, err)
	default: // the sender's mistake, which the handler may want to survive
		return out, &StepError{Name: name, Code: "invalid_value", Message: err.Error(), TaskID: s.TaskID}
	}
}
