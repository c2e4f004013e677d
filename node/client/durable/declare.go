package durable

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/stable"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// Declared is a capability through which tasks are submitted.
type Declared[In, Out any] struct {
	app         *App
	base        api.TaskSpec
	use         use
	defaults    []Option
	verifyAfter time.Duration
	limit       *declaredLimit // nil if there is none
	keyWarning  *sync.Once     // about a call of an effect without a key
}

// Remote declares a capability whose handler runs in another program. Like [Task] and [Effect], it
// panics if the capability or an option is invalid.
func Remote[In, Out any](app *App, capability string, defaults ...Option) *Declared[In, Out] {
	return declare[In, Out](app, capability, api.TaskSpec{}, forRemote, defaults)
}

func declare[In, Out any](app *App, capability string, base api.TaskSpec, u use, defaults []Option) *Declared[In, Out] {
	var err error
	if base.Action, base.Target, err = api.SplitCapability(capability); err != nil {
		panic("durable: " + err.Error())
	}
	s := settings{spec: base}
	if err := s.set(u, defaults); err != nil {
		panic(err.Error())
	}
	d := &Declared[In, Out]{app, base, u, defaults, s.verifyAfter, s.limit, new(sync.Once)}
	if d.isKeyed() && (s.needsInput() || s.schedule.Cron != "") {
		panic("durable: " + capability + ": only a message starts a keyed handler, so it can have no Cron, KeyBy or limit with a key")
	}
	if d.limit != nil {
		app.onStart(func(ctx context.Context) error { return d.putLimit(ctx, app.fleet) })
	}
	if s.schedule.Cron != "" {
		if s.needsInput() || s.spec.Deadline != nil || s.spec.NotBefore != nil {
			panic("durable: " + capability + ": a scheduled task has no input and no time of submission, so it can have no key, Deadline or Delay")
		}
		app.onStart(d.putSchedule)
	} else if s.schedule.Overlap != "" || s.schedule.Missed != "" {
		panic("durable: " + capability + ": the options Overlap and Missed need the option Cron")
	} else if s.schedule.Task.Customer != "" {
		panic("durable: " + capability + ": the option Customer has no effect without Cron; pass it to Submit, Call or Send")
	}
	return d
}

// Task declares the handler of "action:target". It may run more than once for a task.
func Task[In, Out any](app *App, capability string, handler func(context.Context, In) (Out, error), defaults ...Option) *Declared[In, Out] {
	d := declare[In, Out](app, capability, api.TaskSpec{}, forHandler, defaults)
	app.add(capability, d.declaration, d.performer(handler))
	return d
}

func (d *Declared[In, Out]) performer(handler func(context.Context, In) (Out, error)) performer {
	outageWait := d.declaredSettings().handlerOutageWait
	if outageWait == nil && d.app.outageWait > 0 {
		outageWait = &d.app.outageWait
	}
	revision := d.declaredSettings().revision
	return func(ctx context.Context, a *Attempt) (any, error) {
		a.outageWait = outageWait
		if err := a.decideRevision(ctx, revision); err != nil {
			return nil, err
		}
		return call(ctx, a.lease.Input, handler)
	}
}

// Effect declares a side effect that is never repeated without evidence that it did not happen.
//
// Any error without [client.NotDone] leaves the outcome unknown. The cluster then calls verify with
// the same input and key, or waits for a person if verify is nil.
func Effect[In, Out any](app *App, capability string, handler func(context.Context, In) (Out, error),
	verify func(context.Context, In) (result Out, happened bool, err error), defaults ...Option) *Declared[In, Out] {
	d := declare[In, Out](app, capability, api.TaskSpec{Guarantee: "exactly_once"}, forHandler, defaults)
	perform := d.performer(handler)
	app.add(capability, d.declaration, func(ctx context.Context, a *Attempt) (any, error) {
		if !a.isEffect() {
			if c, ok := a.asRollback(); ok {
				return d.performRollback(ctx, a, c)
			}
			return nil, unfit(errors.New("this capability is an effect; submit it with the guarantee exactly_once"))
		}
		a.verifyAfter.Store(int64(d.verifyAfter))
		return perform(ctx, a)
	})
	hook := api.Hook{Person: "*"}
	if verify != nil {
		hook = api.Hook{Action: d.base.Action + ".verify"}
		app.add(hook.Action+":"+d.base.Target, nil, verifier(verify))
	}
	d.base.Verify, _ = json.Marshal(hook) // has only strings
	return d
}

// performer runs a handler for an attempt.
type performer func(context.Context, *Attempt) (any, error)

var errInvalidInput = errors.New("invalid input")

func call[In, Out any](ctx context.Context, input json.RawMessage, handler func(context.Context, In) (Out, error)) (any, error) {
	var in In
	if len(input) > 0 {
		if err := json.Unmarshal(input, &in); err != nil {
			return nil, unfit(fmt.Errorf("%w: %w (invalid_value)", errInvalidInput, err))
		}
	}
	out, err := handler(ctx, in)
	if a := Current(ctx); err == nil && a.app.strict {
		if lost := checkPayload("result", out); lost != nil && a.isEffect() { // it has happened, so it must complete
			a.app.log.Warn("the effect's result is stored incompletely", "layer", "L1", "task", a.ID, "error", lost)
		} else if lost != nil {
			err = client.Permanent(lost)
		}
	}
	return out, err
}

// unfit marks the error of a task whose handler can never be called.
func unfit(err error) error { return client.Permanent(client.NotDone(err)) }

func verifier[In, Out any](verify func(context.Context, In) (Out, bool, error)) performer {
	return func(ctx context.Context, a *Attempt) (any, error) {
		var effect struct {
			ID    string          `json:"verify"`
			Key   string          `json:"idempotency_key"`
			Input json.RawMessage `json:"input"`
		}
		if json.Unmarshal(a.Context, &effect) != nil || effect.ID == "" {
			return nil, unfit(errors.New("only the cluster submits verify tasks"))
		}
		if a.Key = effect.Key; effect.Input == nil { // the context omits a large input
			t, err := a.app.client.Task(ctx, effect.ID, 0)
			if err != nil {
				return nil, err
			}
			effect.Input = t.Input
		}
		return call(ctx, effect.Input, func(ctx context.Context, in In) (any, error) {
			result, happened, err := verify(ctx, in)
			if !happened {
				return map[string]any{"happened": false}, err
			}
			return map[string]any{"happened": true, "result": result}, err
		})
	}
}

// fleet returns the fleet of a task that is submitted with ctx.
func (d *Declared[In, Out]) fleet(ctx context.Context) string {
	if a := Current(ctx); a != nil {
		return cmp.Or(d.app.fleet, a.Fleet)
	}
	return d.app.fleet
}

// declaredFleet is like fleet, but prefers the fleet of the declaration.
func (d *Declared[In, Out]) declaredFleet() func(context.Context) string {
	declared := d.declaredSettings().spec.FleetID
	return func(ctx context.Context) string { return cmp.Or(declared, d.fleet(ctx)) }
}

// settings applies the declaration's defaults and then options to a task with the given input.
func (d *Declared[In, Out]) settings(in In, u use, options []Option) (s settings, err error) {
	if s.spec = d.base; s.spec.Action == "*" || s.spec.Target == "*" {
		return s, fmt.Errorf("durable: cannot submit to the wildcard %s:%s; use Remote with a full capability", s.spec.Action, s.spec.Target)
	}
	if d.isKeyed() {
		return s, fmt.Errorf("durable: %s:%s is keyed, so only a message starts it; use Send, or durabletest.NewKey in a test", s.spec.Action, s.spec.Target)
	}
	if err = errors.Join(s.set(d.use, d.defaults), s.set(u, options)); err != nil {
		return s, err
	}
	if s.spec.Input, err = stable.JSON(in); err != nil {
		return s, fmt.Errorf("durable: the input is not JSON: %w", err)
	}
	if s.keyOf != nil && s.spec.IdempotencyKey == "" {
		if s.spec.IdempotencyKey = s.keyOf(in); s.spec.IdempotencyKey == "" {
			return s, fmt.Errorf("durable: the function of KeyBy must take a %T and return a non-empty key", in)
		}
	}
	if err := s.deriveCustomer(in); err != nil {
		return s, err
	}
	if d.limit != nil {
		s.spec.Limit, err = d.limit.of(in, s.spec.Input)
	}
	return s, err
}
