package retrywatch

import "context"

type key struct{}

// With returns a context whose calls pass each retried error to observe, on the caller's goroutine.
func With(ctx context.Context, observe func(error)) context.Context {
	return context.WithValue(ctx, key{}, observe)
}

// Report passes err to the context's observer, if it has one.
func Report(ctx context.Context, err error) {
	if observe, ok := ctx.Value(key{}).(func(error)); ok {
		observe(err)
	}
}
