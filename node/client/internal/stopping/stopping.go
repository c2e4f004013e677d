package stopping

import "context"

type key struct{}

// With returns a context whose session reports a drain once begun is closed.
func With(ctx context.Context, begun <-chan struct{}) context.Context {
	return context.WithValue(ctx, key{}, begun)
}

// From returns the channel given to With, or nil.
func From(ctx context.Context) <-chan struct{} {
	begun, _ := ctx.Value(key{}).(<-chan struct{})
	return begun
}

// Unrenewed is the cause of a stop that the worker has decided by its own clock. The cluster may still honour the lease.
type Unrenewed struct{ Err error }

func (u Unrenewed) Error() string {
	return u.Err.Error() + ": no node acknowledged a renewal of its lease"
}

func (u Unrenewed) Unwrap() error { return u.Err }
