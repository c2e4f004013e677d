package ops

import (
	"context"
	"reflect"
)

// Scope is the permission that an operation requires.
type Scope string

// Scopes.
const (
	Look    Scope = "look"    // read cluster state
	Submit  Scope = "submit"  // submit and cancel tasks
	Work    Scope = "work"    // perform tasks as an agent
	Approve Scope = "approve" // approve, reject and resolve tasks
	Audit   Scope = "audit"   // read audit records and proofs
	Operate Scope = "operate" // manage nodes, rules, retention and tokens; take backups
	Join    Scope = "join"    // join the cluster as a node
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
	Method, Path string // HTTP route
	Doc          string
	Scope        Scope
	In, Out      reflect.Type // JSON body types; nil if there is no body
	Query        []Parameter
	Stale        bool // a read that supports stale consistency
	Bound        bool // open to callers restricted to one fleet; [Guard] enforces the restriction
	Ends         bool // releases something that can be acquired again; see package cutoff
	Size         Size
	Loose        bool // unknown query parameters are ignored
	// Run executes the operation and returns the response body, or nil if there is none. Run is nil
	// if the response is not a single value; each server then implements the operation itself.
	Run func(ctx context.Context, r *Request) (any, error)
}

// StatusResponse is a response with a status other than 200.
type StatusResponse struct {
	Status int
	Body   any
}

// Parameter describes a query or path parameter.
type Parameter struct {
	Name string
	Kind string // JSON Schema type: string, integer or boolean
	Many bool   // may be repeated
}

// none is the input or output type of an operation that has no input or output.
type none struct{}

// row returns an operation with one input value and one output value.
func row[In, Out any](method, path, name, doc string, scope Scope, run func(context.Context, In) (Out, error)) Operation {
	p := planOf(reflect.TypeFor[In]())
	o := Operation{Name: name, Method: method, Path: path, Doc: doc, Scope: scope, In: p.shown, Query: p.parameters()}
	if t := reflect.TypeFor[Out](); t != reflect.TypeFor[none]() {
		o.Out = t
	}
	o.Run = func(ctx context.Context, r *Request) (any, error) {
		var in In
		if err := p.read(r, reflect.ValueOf(&in).Elem()); err != nil {
			return nil, err
		}
		if l, ok := any(&in).(longRunning); ok && l.lasts() && r.Last != nil {
			leave, err := r.Last()
			if err != nil {
				return nil, err
			}
			defer leave()
		}
		out, err := run(ctx, in)
		if err != nil || o.Out == nil {
			return nil, err
		}
		return out, nil
	}
	return o
}

// stream returns an operation that each server implements itself. In describes its path, query and
// body.
func stream[In any](method, path, name, doc string, scope Scope, out reflect.Type) Operation {
	p := planOf(reflect.TypeFor[In]())
	return Operation{Name: name, Method: method, Path: path, Doc: doc, Scope: scope, In: p.shown, Out: out, Query: p.parameters()}
}

// read marks o as supporting stale reads.
func (o Operation) read() Operation {
	o.Stale = true
	return o
}

// many sets the body size limit of a batch operation.
func (o Operation) many(s Size) Operation {
	o.Size = s
	return o
}

// Ending sets Ends.
func (o Operation) Ending() Operation {
	o.Ends = true
	return o
}

// fleetScoped opens o to callers restricted to one fleet.
func (o Operation) fleetScoped() Operation {
	o.Bound = true
	return o
}
