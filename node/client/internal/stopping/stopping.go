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
