package ops

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
)

// Size selects the body size limit of an operation.
type Size int

// Sizes.
const (
	One   Size = iota // one task's payloads
	Many              // a batch
	Lines             // a single item, a batch or an NDJSON stream, each with its own limit
)

// Operation describes one API operation.
type Operation struct {
	Name         string // snake_case; never changes
	Method, Path string // HTTP route; empty if only other protocols expose the operation
	Doc          string
	Tag          string // the name of its group
	Scope        Scope
	Input        reflect.Type // the handler's input type
	In, Out      reflect.Type // JSON body types; nil if there is no body
	Query        []Parameter
	Stale        bool // a read that supports stale consistency
	Bound        bool // open to callers restricted to one fleet; the operation's rule enforces the restriction
	Ends         bool // releases something that can be acquired again; see package cutoff
	Size         Size
	Loose        bool   // unknown query parameters are ignored
	Client       string // name of the generated client method, if any
	// Run decodes a request, calls the operation and returns the response body, or nil if there is
	// none. Run is nil if the HTTP server implements the route itself.
	Run func(ctx context.Context, r *Request) (any, error)

	plan plan
}

// StatusResponse is a response with a status other than 200.
type StatusResponse struct {
	Status int
	Body   any
}

// Group is the set of operations of one service.
type Group struct {
	Tag   string // heading in the OpenAPI document
	bind  []func(*Table) Operation
	kinds []*Managed
}

// Op is an operation with its input and output types.
type Op[In, Out any] struct {
	Operation
	checks []check
	run    func(context.Context, *Table, In) (Out, error)
}

// Declare adds an operation to g. The route has the form "METHOD /path", or is empty. The handler's service S
// is a pointer to one of the node's services, or an interface that the node implements. Declare panics if the
// scope or the rule is missing, or if the rule does not fit In.
func Declare[S, In, Out any](g *Group, name, route, doc string, scope Scope, rule Rule, run func(S, context.Context, In) (Out, error), options ...Option) *Op[In, Out] {
	o := &Op[In, Out]{Operation: Operation{Name: name, Doc: doc, Tag: g.Tag, Scope: scope, Bound: rule.fleets, Input: reflect.TypeFor[In]()}}
	if !rule.stated || len(RolesOf(&o.Operation)) == 0 {
		panic("ops: " + name + " needs a scope and an access rule")
	}
	for _, c := range rule.checks {
		o.checks = append(o.checks, c(o.Input))
	}
	o.run = func(ctx context.Context, t *Table, in In) (out Out, err error) {
		s, err := Service[S](t)
		if err != nil {
			return out, err
		}
		return run(s, ctx, in)
	}
	o.Method, o.Path, _ = strings.Cut(route, " ")
	if t := reflect.TypeFor[Out](); t != reflect.TypeFor[None]() {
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
	out, err := o.call(ctx, t, in)
	return out, Denied(ctx, o.Name, err)
}

func (o *Op[In, Out]) call(ctx context.Context, t *Table, in In) (out Out, err error) {
	c := api.CallerOf(ctx)
	if err := Permit(&c, &o.Operation); err != nil {
		return out, err
	}
	if len(o.checks) > 0 && (c.Proven() || c.Fleet != "" || len(c.Agents) > 0) {
		scoped := in // only this copy escapes to the heap
		for _, check := range o.checks {
			if err := check(ctx, t, &scoped); errors.Is(err, ErrNoEffect) {
				return out, nil
			} else if err != nil {
				return out, err
			}
		}
		in = scoped
	}
	return o.Unchecked(ctx, t, in)
}

// Unchecked runs the operation without an access check. It is for a server's own lookups, and the
// server must not pass other fleets' data on to the caller.
func (o *Op[In, Out]) Unchecked(ctx context.Context, t *Table, in In) (Out, error) {
	if run, ok := t.overrides[o.Name]; ok {
		return run.(func(context.Context, In) (Out, error))(ctx, in)
	}
	return o.run(ctx, t, in)
}

// bind returns the operation's description, with a Run that uses t.
func (o *Op[In, Out]) bind(t *Table) Operation {
	bound := o.Operation
	if o.plan.custom {
		return bound
	}
	bound.Run = func(ctx context.Context, r *Request) (any, error) {
		var in In
		v := reflect.ValueOf(&in).Elem()
		if err := o.plan.read(ctx, r, v); err != nil {
			return nil, err
		}
		if r.Last != nil && o.plan.waits(v) {
			if r.MaxWait > 0 {
				shortenWaits(v, r.MaxWait)
			}
			leave, err := r.Last()
			if err != nil {
				return nil, err
			}
			defer leave()
		}
		out, err := o.Call(ctx, t, in)
		if err != nil || o.Out == nil {
			return nil, err
		}
		return out, nil
	}
	return bound
}

// Option sets a property of an operation.
type Option func(*Operation)

// StaleReads marks a read that supports stale consistency.
func StaleReads(o *Operation) { o.Stale = true }

// Ending marks an operation that releases something that can be acquired again.
func Ending(o *Operation) { o.Ends = true }

// LongPoll marks an operation that may wait, even though it has no parameter named wait.
func LongPoll(o *Operation) { o.plan.longPoll = true }

// Limit sets the body size limit.
func Limit(s Size) Option { return func(o *Operation) { o.Size = s } }

// Client makes "go generate" write a method with the given name for this operation in package client.
func Client(method string) Option { return func(o *Operation) { o.Client = method } }

// Without omits the named query parameters from the operation, although its input type declares them.
func Without(names ...string) Option {
	return func(o *Operation) {
		o.plan.fields = slices.DeleteFunc(o.plan.fields, func(f planned) bool { return slices.Contains(names, f.name) })
	}
}

// Decoder replaces the strict JSON decoder of the body.
func Decoder[B any](decode func(b []byte, into *B) error) Option {
	return func(o *Operation) {
		o.plan.decode = func(b []byte, into any) error { return decode(b, into.(*B)) }
	}
}

// Shown sets the body types to document, if they differ from the handler's types.
func Shown[In, Out any](o *Operation) {
	o.plan.shown, o.Out = reflect.TypeFor[In](), reflect.TypeFor[Out]()
}

// Custom marks a route that the HTTP server implements itself, because the request or response is
// not a single JSON value. In describes the request, and Out an item of the response.
func Custom[In, Out any](o *Operation) {
	o.plan = planOf(reflect.TypeFor[In](), o.Path)
	o.plan.custom = true
	if o.Out = reflect.TypeFor[Out](); o.Out == reflect.TypeFor[None]() {
		o.Out = nil
	}
}
