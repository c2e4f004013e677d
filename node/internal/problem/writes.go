package problem

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"

	"github.com/quorate/quorate/node/api"
)

// Many operations commit a command, and then need a leader again: to write to another shard, or to read their result.
// The error of that later part advises [api.RetryLater], which would tell the caller that the request had no effect.

// Writes is a context that records whether a command of its request has been applied.
type Writes struct {
	context.Context
	applied atomic.Bool
}

type writesKey struct{}

// TrackWrites returns the context for one request.
func TrackWrites(ctx context.Context) *Writes { return &Writes{Context: ctx} }

// Value implements [context.Context].
func (w *Writes) Value(key any) any {
	if key == (writesKey{}) {
		return w
	}
	return w.Context.Value(key)
}

// NoteWrite records an applied command, if ctx tracks them.
func NoteWrite(ctx context.Context) {
	if w, ok := ctx.Value(writesKey{}).(*Writes); ok {
		w.applied.Store(true)
	}
}

// Amend returns the request's error. If the cluster has become unavailable after a write, it advises [api.RetrySameKey].
func (w *Writes) Amend(err error) error {
	e, ok := errors.AsType[*api.Error](err)
	if !ok || !w.applied.Load() || e.Retry != api.RetryLater || e.Status != http.StatusServiceUnavailable {
		return err
	}
	amended := *e
	amended.Retry = api.RetrySameKey
	return &amended
}
