package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/client/durable/durabletest"
)

// An operation is one statement of the program that the test gives to a flow.
type operation struct {
	Do, Name, Item, Kind, Key, To string
	Items                         []string
	Of, Else                      []operation
	Retries                       *int
	Seconds                       *float64
	Schema                        json.RawMessage
	Catch, Raise, Detached        bool
	IsPatient                     bool `json:",omitempty"`
}

const outageWait = time.Hour

func declareFlows(app *durable.App) {
	lease := must(time.ParseDuration(cmp.Or(os.Getenv("FLOW_LEASE"), "60") + "s"))
	revision := durable.Revision(must(strconv.Atoi(cmp.Or(os.Getenv("REVISION"), "0"))))
	tasks["flow"] = durable.Task(app, "flow:"+target, flow, quickly(durable.Lease(lease), revision)...)
	if os.Getenv("DEFAULT_RETRIES") != "" {
		tasks["patient_flow"] = durable.Task(app, "patient:"+target, flow, durable.OutageWait(outageWait))
	}
	tasks["flow_effect"] = durable.Effect(app, "pay:"+target+".flow", flow, nil)
	if rate := os.Getenv("LIMIT"); rate != "" {
		tasks["limited"] = durable.Task(app, "limited:"+target, handler("task"), durable.Limit{Key: "item", Each: 1, Rate: rate})
	}
	if cron := os.Getenv("CRON"); cron != "" {
		durable.Task(app, "tick:"+target, func(context.Context, struct{}) (string, error) { return "tick", nil }, durable.Cron(cron, os.Getenv("ZONE")))
	}
}

func flow(ctx context.Context, o order) (any, error) {
	var program []operation
	_, _, raw := ask(rand.Text(), hello(ctx, "flow", o))
	must(0, json.Unmarshal(raw, &program))
	return sequence(ctx, program)
}

func sequence(ctx context.Context, program []operation) (outcomes []any, err error) {
	outcomes = make([]any, len(program))
	for i := 0; i < len(program) && err == nil; i++ {
		outcomes[i], err = program[i].evaluate(ctx)
	}
	return outcomes, err
}

func function(ctx context.Context, item string) (any, error) {
	return handler("step")(ctx, order{item})
}

func chunks(ctx context.Context, item string, w io.Writer) error {
	for run, value := rand.Text(), any(hello(ctx, "chunks", order{item})); ; value = nil {
		switch op, arg, _ := ask(run, value); op {
		case "emit":
			if _, err := io.WriteString(w, arg); err != nil {
				return err
			}
		case "throw":
			return errs[arg]
		default:
			return nil
		}
	}
}

func (o operation) duration() time.Duration { return time.Duration(*o.Seconds * 1e9) }

func (o operation) options() (options []durable.Option) {
	add := func(given bool, option func() durable.Option) {
		if given {
			options = append(options, option())
		}
	}
	add(o.Retries != nil, func() durable.Option { return durable.Retries(*o.Retries) })
	add(o.Seconds != nil, func() durable.Option { return durable.Timeout(o.duration()) })
	add(o.Key != "", func() durable.Option { return durable.Key(o.Key) })
	add(o.To != "", func() durable.Option { return durable.To(o.To) })
	add(o.Schema != nil, func() durable.Option { return durable.Schema(string(o.Schema)) })
	add(o.Detached, durable.Detached)
	return append(options, o.waitOptions()...)
}

func (o operation) waitOptions() []durable.Option {
	if o.IsPatient {
		return []durable.Option{durable.OutageWait(outageWait)}
	}
	return nil
}

func (o operation) evaluate(ctx context.Context) (any, error) {
	value, err := o.perform(ctx)
	if e, ok := errors.AsType[*durable.StepError](err); ok && o.Catch {
		return errorOutcome(e), nil
	}
	return value, err
}

func errorOutcome(e *durable.StepError) any {
	return map[string]string{"code": e.Code, "error": e.Error()}
}

func (o operation) perform(ctx context.Context) (any, error) {
	switch o.Do {
	case "step":
		return durable.Step(ctx, o.Name, function, o.Item, o.options()...)
	case "nest":
		return durable.Step(ctx, o.Name, sequence, o.Of, o.waitOptions()...)
	case "try":
		return o.try(ctx)
	case "revised":
		return o.revised(ctx)
	case "finally":
		return o.finally(ctx)
	case "patiently":
		o.Of = slices.Clone(o.Of) // it may be the input of a step
		for i := range o.Of {
			o.Of[i].IsPatient = true
		}
		return sequence(ctx, o.Of)
	case "publish":
		return nil, durable.Publish(ctx, o.Name, o.Item)
	case "submit":
		_, err := tasks["task"].Submit(ctx, order{o.Item})
		return nil, err
	case "undo":
		return nil, durable.Undo(ctx, o.Name, tasks[o.Kind], order{o.Item})
	case "body":
		return handler("body")(ctx, order{o.Item})
	case "map":
		return o.fanOut(ctx)
	case "call":
		return durable.Call(ctx, o.Name, tasks[o.Kind], order{o.Item}, o.options()...)
	case "sleep":
		return nil, durable.Sleep(ctx, o.Name, o.duration())
	case "signal":
		return durable.Signal[any](ctx, o.Name, o.options()...)
	case "callback":
		return durable.Callback(ctx, o.Name, useURL, o)
	case "ask":
		return durable.Ask[any](ctx, o.Name, o.Item, o.options()...)
	case "first":
		return o.first(ctx)
	case "continue":
		return nil, durable.Continue(ctx, order{o.Item})
	case "all":
		return o.all(ctx)
	case "stream":
		return durable.Stream(ctx, o.Name, chunks, o.Item)
	}
	file, err := durable.File(ctx, o.Name, chunks, o.Item)
	return []any{file.Name, file.Size, file.SHA256}, err
}

// revised runs Of if the run's revision is at least 1, and returns that revision.
func (o operation) revised(ctx context.Context) (revision int, err error) {
	revision = durable.Current(ctx).Revision
	if revision >= 1 {
		_, err = sequence(ctx, o.Of)
	}
	return revision, err
}

// useURL gives a callback's URL to the function of a step or, with a kind, to a child between Of and Else.
func useURL(ctx context.Context, url string, o operation) (err error) {
	if o.Kind == "" {
		_, err = function(ctx, url)
		return err
	}
	_, err = sequence(ctx, slices.Concat(o.Of, []operation{{Do: "call", Name: "job", Kind: o.Kind, Item: url}}, o.Else))
	return err
}

// try runs Else if a step of Of fails. With Raise, it then returns that step's error.
func (o operation) try(ctx context.Context) (any, error) {
	outcomes, failure := sequence(ctx, o.Of)
	if _, ok := errors.AsType[*durable.StepError](failure); !ok {
		return outcomes, failure
	}
	outcomes, err := sequence(ctx, o.Else)
	if err == nil && o.Raise {
		return nil, failure
	}
	return outcomes, err
}

// finally runs Else after Of, whatever that returns.
func (o operation) finally(ctx context.Context) (any, error) {
	outcomes, failure := sequence(ctx, o.Of)
	_, err := sequence(ctx, o.Else)
	return outcomes, cmp.Or(err, failure)
}

// fanOut runs a map. Key is the prefix of its children's keys. With Raise, it returns the first error of an item.
func (o operation) fanOut(ctx context.Context) (outcomes []any, err error) {
	work, orders := durable.Func(handler("step")), make([]order, len(o.Items))
	for i, item := range o.Items {
		orders[i].Item = item
	}
	if o.Kind != "" {
		work = tasks[o.Kind]
	}
	options := o.waitOptions()
	if o.Key != "" {
		options = append(options, durable.KeyBy(func(each order) string { return o.Key + each.Item }))
	}
	results, err := durable.Map(ctx, o.Name, work, orders, options...)
	for _, r := range results {
		if err == nil && o.Raise {
			err = r.Err
		}
		if e, ok := errors.AsType[*durable.StepError](r.Err); ok {
			r.Value = errorOutcome(e)
		}
		outcomes = append(outcomes, r.Value)
	}
	return outcomes, err
}

func (o operation) first(ctx context.Context) (any, error) {
	var waits []durable.Wait
	for _, o := range o.Of {
		switch o.Do {
		case "sleep":
			waits = append(waits, durable.OnSleep(o.Name, o.duration()))
		case "signal":
			waits = append(waits, durable.OnSignal(o.Name, o.options()...))
		case "ask":
			waits = append(waits, durable.OnAnswer(o.Name, o.Item, o.options()...))
		case "call":
			waits = append(waits, durable.OnCall(o.Name, tasks[o.Kind], order{o.Item}, o.options()...))
		}
	}
	winner, err := durable.First(ctx, o.Name, waits...)
	return []any{winner.Name, winner.Value}, err
}

func (o operation) all(ctx context.Context) (any, error) {
	outcomes, ended := make([]any, len(o.Of)), make(chan error, len(o.Of))
	for i, o := range o.Of {
		go func() {
			var err error
			outcomes[i], err = o.evaluate(ctx)
			ended <- err
		}()
	}
	for range o.Of {
		if err := <-ended; err != nil {
			return nil, err
		}
	}
	return outcomes, nil
}

// stepRequest performs a client's instructions about steps.
func stepRequest(ctx context.Context, op, id string, raw json.RawMessage) (any, error) {
	var arg struct {
		ID, Name, Key string
		Value         any
	}
	if arg.ID = id; id == "" {
		must(0, json.Unmarshal(raw, &arg))
	}
	switch h := tasks["flow"].Handle(arg.ID); op {
	case "signal":
		return "sent", h.Signal(ctx, arg.Name, arg.Value, operation{Key: arg.Key}.options()...)
	case "answer":
		return "sent", h.Answer(ctx, arg.Name, arg.Value)
	case "ticket":
		ticket, err := h.Ticket(ctx, api.TicketRequest{Scope: arg.Name, Origin: "https://app.example.com"})
		if err != nil {
			return "error " + err.Error(), nil
		}
		return ticket.URL, nil
	case "steps":
		steps, err := h.Steps(ctx)
		var words []string
		for _, s := range steps {
			words = append(words, fmt.Sprintf("%s:%s:%s", s.Name, s.Kind, s.State))
		}
		return strings.Join(words, " "), err
	case "file":
		content, err := h.File(ctx, arg.Name)
		if err != nil {
			return nil, err
		}
		defer content.Close()
		b, err := io.ReadAll(content)
		return string(b), err
	default:
		for e, err := range h.Stream(ctx) {
			switch {
			case err != nil:
				return nil, err
			case e.Type == api.StreamEventText:
				ask("client", "text "+e.Name+" "+e.Text)
			case e.Type == api.StreamEventReset:
				ask("client", "reset "+e.Name)
			}
		}
		return "end", nil
	}
}

// inRunner runs a flow in the test runner.
func inRunner(ctx context.Context, raw json.RawMessage) any {
	var arg struct {
		Item    string
		Signals map[string][]any
		Answers map[string]any

		Revision *int
	}
	must(0, json.Unmarshal(raw, &arg))
	run := durabletest.New(ctx, tasks["flow"], order{arg.Item})
	if arg.Revision != nil {
		run.Revision(*arg.Revision)
	}
	for name, values := range arg.Signals {
		for _, value := range values {
			run.Signal(name, value)
		}
	}
	for name, value := range arg.Answers {
		run.Answer(name, value)
	}
	result, _ := run.Result() // the state shows a failure
	var steps []string
	for _, s := range run.Steps() {
		steps = append(steps, fmt.Sprintf("%s:%s:%s", s.Name, s.Kind, s.State))
	}
	return map[string]any{"state": run.State(), "result": result, "steps": steps}
}
