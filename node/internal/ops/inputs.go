package ops

import (
	"context"
	"time"

	"github.com/quorate/quorate/node/api"
)

// None is the input or output type of an operation that has no input or output.
type None struct{}

// ByID is an input with an ID in the path and a body.
type ByID[B any] struct {
	ID   string `path:"id"`
	Body B
}

// ID returns the input with the given ID and body.
func ID[B any](id string, body B) ByID[B] { return ByID[B]{id, body} }

// Wait is an input with an ID in the path and the duration of a long poll.
type Wait struct {
	ID   string        `path:"id"`
	Wait time.Duration `query:"wait"`
}

// Removal is an input with an ID in the path and a reason in the query.
type Removal struct {
	ID     string `path:"id"`
	Reason string `query:"reason"`
}

// NoInput adapts a method without input to a handler.
func NoInput[S, Out any](f func(S, context.Context) (Out, error)) func(S, context.Context, None) (Out, error) {
	return func(s S, ctx context.Context, _ None) (Out, error) { return f(s, ctx) }
}

// NoOutput adapts a method that returns only an error to a handler.
func NoOutput[S, In any](f func(S, context.Context, In) error) func(S, context.Context, In) (None, error) {
	return func(s S, ctx context.Context, in In) (None, error) { return None{}, f(s, ctx, in) }
}

// WithID adapts a method that takes an ID and a body to a handler.
func WithID[S, B, Out any](f func(S, context.Context, string, B) (Out, error)) func(S, context.Context, ByID[B]) (Out, error) {
	return func(s S, ctx context.Context, in ByID[B]) (Out, error) { return f(s, ctx, in.ID, in.Body) }
}

// WithWait adapts a method that takes an ID and a duration to a handler.
func WithWait[S, Out any](f func(S, context.Context, string, time.Duration) (Out, error)) func(S, context.Context, Wait) (Out, error) {
	return func(s S, ctx context.Context, in Wait) (Out, error) { return f(s, ctx, in.ID, in.Wait) }
}

// Actor returns the name to record for a request. That is the name that the request claims, unless the claim
// is empty or the caller is authenticated; then it is the caller's name.
func Actor(ctx context.Context, claimed string) string {
	if c := api.CallerOf(ctx); claimed == "" || c.Proven() {
		return c.Name
	}
	return claimed
}

// As returns a context whose caller has the given name. It returns ctx unchanged if the name is empty or the
// caller is authenticated.
func As(ctx context.Context, by string) context.Context {
	if c := api.CallerOf(ctx); by == "" || by == c.Name || c.Proven() {
		return ctx
	}
	return api.WithCaller(ctx, api.Caller{Name: by, Known: api.KnownClaim})
}

// WithActor is like [As], but keeps the caller's roles.
func WithActor(ctx context.Context, by string) context.Context {
	c := api.CallerOf(ctx)
	c.Name = Actor(ctx, by)
	return api.WithCaller(ctx, c)
}
