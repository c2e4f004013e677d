package api

import "context"

// Read consistency levels. A Linearizable read, the default, reflects every write acknowledged
// before the request. A Stale read is served immediately from the node's own replica, even without
// a quorum. It may lag by milliseconds, or for as long as the node is partitioned.
const (
	Linearizable = "linearizable"
	Stale        = "stale"
)

// ConsistencyHeader is the response header that gives a read's consistency level.
const ConsistencyHeader = "Quorate-Consistency"

type staleKey struct{}

// WithStale returns a context that allows stale reads, including reads through the client.
func WithStale(ctx context.Context) context.Context { return context.WithValue(ctx, staleKey{}, true) }

// IsStale reports whether ctx allows stale reads.
func IsStale(ctx context.Context) bool { return ctx.Value(staleKey{}) != nil }
