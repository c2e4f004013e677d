package api

import "context"

type traceKey struct{}

// WithTraceparent returns a context that sets the default W3C Trace Context of submitted tasks. An
// invalid traceparent is ignored.
func WithTraceparent(ctx context.Context, traceparent string) context.Context {
	return context.WithValue(ctx, traceKey{}, traceparent)
}

// TraceparentOf returns the traceparent in ctx, or "" if there is none.
func TraceparentOf(ctx context.Context) string {
	s, _ := ctx.Value(traceKey{}).(string)
	return s
}

type traceStateKey struct{}

// WithTracestate returns a context with the tracestate that accompanies the traceparent of [WithTraceparent].
func WithTracestate(ctx context.Context, tracestate string) context.Context {
	return context.WithValue(ctx, traceStateKey{}, tracestate)
}

// TracestateOf returns the tracestate in ctx, or "" if there is none.
func TracestateOf(ctx context.Context) string {
	s, _ := ctx.Value(traceStateKey{}).(string)
	return s
}
