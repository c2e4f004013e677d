package processid

import (
	"context"
	"crypto/rand"
)

type key struct{}

// WithNew returns a context whose sessions share a new ID.
func WithNew(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, rand.Text()) }

// From returns the ID that WithNew has created, or "".
func From(ctx context.Context) string {
	id, _ := ctx.Value(key{}).(string)
	return id
}
