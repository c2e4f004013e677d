package web

import (
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/cutoff"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

// TCP can deliver a request after its sender has given up and closed the connection, and the close then
// arrives after the request. A request without a cutoff header therefore waits briefly for a close before it
// releases anything.
const (
	closeGrace = 5 * time.Millisecond // time to notice a close that has arrived but has not been read yet
	// A connection that was last known to work more than stallAfter ago may be recovering from packet loss. Its
	// close can then arrive a round trip later, so it gets a longer grace period.
	stallAfter      = time.Second
	stallCloseGrace = 250 * time.Millisecond
)

// lastAliveKey is the context key of a connection's *atomic.Pointer[time.Time], which holds the
// time when the connection was accepted or last survived a grace period.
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
	route.Sleep(ctx, grace)
	return ctx.Err() != nil
}

// withCutoff adds the request's cutoff, idempotency key and disconnect check to its context.
func withCutoff(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx := r.Context()
		next.ServeHTTP(w, r.WithContext(cutoff.With(ctx, cutoff.Request{Cutoff: r.Header.Get(api.CutoffHeader), Key: r.Header.Get(idempotencyHeader),
			Abandoned: sync.OnceValue(func() bool { return abandoned(ctx) })})))
	})
}

// cutoffParameters describes the cutoff headers in the OpenAPI document.
var cutoffParameters = []any{
	map[string]any{"name": api.CutoffHeader, "in": "header", "schema": map[string]any{"type": "string"},
		"description": "Value from GET /v1/cutoff; the request does not affect anything requested after it"},
	map[string]any{"name": idempotencyHeader, "in": "header", "schema": map[string]any{"type": "string"},
		"description": "Requests with the same key affect only what existed when the first one arrived"},
}
