package ops

import (
	"context"
	"reflect"
)

// Scope is what a caller has to be allowed for an operation.
type Scope string

// Scopes.
const (
	Look    Scope = "look"    // read what is there
	Submit  Scope = "submit"  // give work, and take back one's own
	Work    Scope = "work"    // do work, as an agent
	Approve Scope = "approve" // decide about others' work
	Audit   Scope = "audit"   // read the ledger's records, and prove them
	Operate Scope = "operate" // change nodes, rules, retentions and tokens, copy the ledger
	Join    Scope = "join"    // what nodes ask before they are members
)

// Size is how much an operation's body may carry.
type Size int

// Sizes.
const (
	One   Size = iota // one task's payloads
	Many              // a batch
	Lines             // a batch, or a stream without an end, or one, and held to it
)

// Operation is one row of the table.
type Operation struct {
	Name         string // in snake_case, and for ever
	Method, Path string // of the HTTP face
	Doc          string
	Scope        Scope
	In, Out      reflect.Type // JSON bodies; nil: none
	Query        []Parameter
	Stale        bool // a read that may be answered stale
	Bound        bool // callers who may speak for one fleet only may ask: [Guard] narrows it
	Ends         bool // it ends something that can be acquired again: see package cutoff
	Size         Size
	Loose        bool // parameters that are not known are passed over
	// Run does it; nil: each face does, for the answer is more than one value. A
	// nil value is no answer but that it was done.
	Run func(ctx context.Context, r *Request) (any, error)
}

// Answer is one whose status is not 200.
type Answer struct {
	Status int
	Body   any
}

// Parameter is one of a query, or a path.
type Parameter struct {
	Name string
	Kind string // as JSON Schema has it: string, integer, boolean
	Many bool   // may be there several times
}

// none is the answer of operations that have none, and the input of those that take
// nothing.
type none struct{}

// row is a plain operation: a value in, a value out.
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
		if l, ok := any(&in).(lasting); ok && l.lasts() && r.Last != nil {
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

// stream is an operation that each face renders itself; In is what its path and query
// are, and its body.
func stream[In any](method, path, name, doc string, scope Scope, out reflect.Type) Operation {
	p := planOf(reflect.TypeFor[In]())
	return Operation{Name: name, Method: method, Path: path, Doc: doc, Scope: scope, In: p.shown, Out: out, Query: p.parameters()}
}

// read makes an operation one that may be answered stale.
func (o Operation) read() Operation {
	o.Stale = true
	return o
}

// many has an operation take a batch.
func (o Operation) many(s Size) Operation {
	o.Size = s
	return o
}

// Ending sets Ends.
func (o Operation) Ending() Operation {
	o.Ends = true
	return o
}

// bound has an operation answer callers of one fleet, too.
func (o Operation) bound() Operation {
	o.Bound = true
	return o
}
