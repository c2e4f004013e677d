package spec

import "context"

type tombstonesKey struct{}

// WithTombstones makes a read of an evicted exactly_once task return its final state instead of
// task_not_found. It is for callers that read a task just after submitting it, because the submission may
// have repeated the idempotency key of an evicted task.
func WithTombstones(ctx context.Context) context.Context {
	return context.WithValue(ctx, tombstonesKey{}, true)
}

// WantsTombstones reports whether ctx comes from [WithTombstones].
func WantsTombstones(ctx context.Context) bool { return ctx.Value(tombstonesKey{}) != nil }
