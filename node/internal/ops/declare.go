package ops

import (
	"context"
	"errors"
	"net/http"
	"reflect"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// Op is an operation with its input and output types.
//
// The compiler copies generic code for each pair of types, and there are over a hundred operations. The
// generic functions therefore only convert types; the logic belongs in untypedOp.
type Op[In, Out any] untypedOp

// untypedOp is an operation whose input is passed as a pointer to a value of type Input.
type untypedOp struct {
	Operation
	checks  []check
	service reflect.Type
	handler any // a func(S, context.Context, In) (Out, error)
	invoke  invoker
}

// invoker calls handler with its arguments converted to their types.
type invoker func(ctx context.Context, handler, service, in any) (any, error)

// Declare adds an operation to g. The route has the form "METHOD /path", or is empty. The handler's service S
// is a pointer to one of the node's services, or an interface that the node implements. Declare panics if the
// scope or the rule is missing, or if the rule does not fit In.
func Declare[S, In, Out any](g *Group, name, route, doc string, scope Scope, rule Rule, run func(S, context.Context, In) (Out, error), options ...Option) *Op[In, Out] {
	return (*Op[In, Out])(g.declare(name, route, doc, scope, rule, run, options, func(ctx context.Context, handler, service, in any) (any, error) {
		return handler.(func(S, context.Context, In) (Out, error))(service.(S), ctx, *in.(*In))
	}))
}

func (g *Group) declare(name, route, doc string, scope Scope, rule Rule, handler any, options []Option, invoke invoker) *untypedOp {
	signature := reflect.TypeOf(handler)
	o := &untypedOp{Operation: Operation{Name: name, Doc: doc, Tag: g.Tag, Scope: scope, Bound: rule.fleets, Input: signature.In(2)},
		service: signature.In(0), handler: handler, invoke: invoke}
	if !rule.stated || len(RolesOf(&o.Operation)) == 0 {
		panic("ops: " + name + " needs a scope and an access rule")
	}
	for _, c := range rule.checks {
		o.checks = append(o.checks, c(o.Input))
	}
	o.Method, o.Path, _ = strings.Cut(route, " ")
	if t := signature.Out(0); t != reflect.TypeFor[None]() {
		o.Out = t
	}
	o.plan = planOf(o.Input, o.Path)
	for _, apply := range options {
		apply(&o.Operation)
	}
	o.In, o.Query = o.plan.shown, o.plan.parameters()
	if route != "" {
		g.bind = append(g.bind, o.bind)
	}
	return o
}

// Call runs the operation if the caller in ctx has access to it.
func (o *Op[In, Out]) Call(ctx context.Context, t *Table, in In) (Out, error) {
	result, err := (*untypedOp)(o).call(ctx, t, &in)
	out, _ := result.(Out)
	return out, err
}

// Unchecked runs the operation without an access check. It is for a server's own lookups, and the
// server must not pass other fleets' data on to the caller.
func (o *Op[In, Out]) Unchecked(ctx context.Context, t *Table, in In) (Out, error) {
	result, err := (*untypedOp)(o).run(ctx, t, &in)
	out, _ := result.(Out)
	return out, err
}

// call checks access, which may narrow *in, and runs the operation.
func (o *untypedOp) call(ctx context.Context, t *Table, in any) (out any, err error) {
	if err = o.check(ctx, t, in); errors.Is(err, ErrNoEffect) {
		return reflect.Zero(reflect.TypeOf(o.handler).Out(0)).Interface(), nil
	} else if err == nil {
		out, err = o.run(ctx, t, in)
	}
	return out, Denied(ctx, o.Name, err)
}

func (o *untypedOp) check(ctx context.Context, t *Table, in any) error {
	c := api.CallerOf(ctx)
	if err := Permit(&c, &o.Operation); err != nil || !c.Proven() && c.Fleet == "" && len(c.Agents) == 0 {
		return err
	}
	for _, check := range o.checks {
		if err := check(ctx, t, in); err != nil {
			return err
		}
	}
	return nil
}

func (o *untypedOp) run(ctx context.Context, t *Table, in any) (any, error) {
	if run, ok := t.overrides[o.Name]; ok {
		return run(ctx, in)
	}
	service, err := t.service(o.service)
	if err != nil {
		return nil, err
	}
	if o.Method == http.MethodGet {
		return o.invoke(ctx, o.handler, service, in)
	}
	writes := problem.TrackWrites(ctx)
	out, err := o.invoke(writes, o.handler, service, in)
	return out, writes.Amend(err)
}

// bind returns the operation's description, with a Run that uses t.
func (o *untypedOp) bind(t *Table) Operation {
	bound := o.Operation
	if o.plan.custom {
		return bound
	}
	bound.Run = func(ctx context.Context, r *Request) (any, error) {
		in := reflect.New(o.Input)
		if err := o.plan.read(ctx, r, in.Elem()); err != nil {
			return nil, err
		}
		if r.Last != nil && o.plan.waits(in.Elem()) {
			if r.MaxWait > 0 {
				shortenWaits(in.Elem(), r.MaxWait)
			}
			leave, err := r.Last()
			if err != nil {
				return nil, err
			}
			defer leave()
		}
		out, err := o.call(ctx, t, in.Interface())
		if err != nil || o.Out == nil {
			return nil, err
		}
		return out, nil
	}
	return bound
}
