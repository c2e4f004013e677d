package ops

import (
	"context"
	"reflect"
	"slices"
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
	Keyed        bool // reads the Idempotency-Key header from cutoff.Of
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

// Option sets a property of an operation.
type Option func(*Operation)

// StaleReads marks a read that supports stale consistency.
func StaleReads(o *Operation) { o.Stale = true }

// Ending marks an operation that releases something that can be acquired again.
func Ending(o *Operation) { o.Ends = true }

// Keyed marks an operation that applies requests with the same Idempotency-Key header once.
func Keyed(o *Operation) { o.Keyed = true }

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
