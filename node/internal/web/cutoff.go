package web

import (
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cutoff"
)

// TCP delivers a request even after its sender has closed the connection, and the close
// arrives behind it. A request without a cutoff waits for that close before it ends anything.
const (
	closeGrace = 5 * time.Millisecond // for a close that has arrived but is not read yet
	// A connection that is not known to have worked within stallAfter may be recovering
	// from packet loss, and then the close can be a round trip behind.
	stallAfter      = time.Second
	stallCloseGrace = 250 * time.Millisecond
)

// lastAliveKey is the context key of a connection's *atomic.Pointer[time.Time]: when it
// was accepted, or last outlasted a grace period.
type lastAliveKey struct{}

func withLastAlive(ctx context.Context) context.Context {
	last := new(atomic.Pointer[time.Time])
	last.Store(new(time.Now()))
	return context.WithValue(ctx, lastAliveKey{}, last)
}

// abandoned reports whether the client closes the connection within the grace period.
func abandoned(ctx context.Context) bool {
	grace := closeGrace
	if last, ok := ctx.Value(lastAliveKey{}).(*atomic.Pointer[time.Time]); ok {
		if time.Since(*last.Load()) > stallAfter {
			grace = stallCloseGrace
		}
		defer func() { last.Store(new(time.Now())) }()
	}
	select {
	case <-ctx.Done():
	case <-time.After(grace):
	}
	return ctx.Err() != nil
}

// withCutoff passes on to next what HTTP reveals about the age of a request.
func withCutoff(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx := r.Context()
		next.ServeHTTP(w, r.WithContext(cutoff.With(ctx, cutoff.Request{Cutoff: r.Header.Get(api.CutoffHeader), Key: r.Header.Get(idempotencyHeader),
			Abandoned: sync.OnceValue(func() bool { return abandoned(ctx) })})))
	})
}

// cutoffParameters describes those headers in the OpenAPI document.
var cutoffParameters = []any{
	map[string]any{"name": api.CutoffHeader, "in": "header", "schema": map[string]any{"type": "string"},
		"description": "From GET /v1/cutoff: the request ends nothing that was requested later"},
	map[string]any{"name": idempotencyHeader, "in": "header", "schema": map[string]any{"type": "string"},
		"description": "Copies with one key end only what existed when the first of them arrived"},
}
