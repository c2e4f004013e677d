package proxy

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// DrainWithin is the default for how long a stopping node lets calls in progress run.
const DrainWithin = time.Minute

// abortWithin is how long aborted calls get to send their errors and settle their costs.
const abortWithin = 2 * time.Second

// Drain tracks a node's proxied calls, so that they can finish before the node stops. The zero value is ready for use.
type Drain struct {
	mu    sync.Mutex
	calls map[*trackedCall]struct{}
	idle  chan struct{} // nil until Wait is called; closed when no call is left
}

type trackedCall struct {
	cancel context.CancelCauseFunc
	w      http.ResponseWriter
	drain  *Drain

	endless bool // guarded by drain.mu
}

type trackedKey struct{}

// endOnDrain marks a call that would never finish, such as a subscription. A drain ends it after the other calls, which may
// need it, and because its caller tries to reconnect only for a short time.
func endOnDrain(ctx context.Context) {
	c, ok := ctx.Value(trackedKey{}).(*trackedCall)
	if !ok {
		return
	}
	c.drain.mu.Lock()
	defer c.drain.mu.Unlock()
	c.endless = true
	c.drain.cancelEndless()
}

// cancelEndless ends the endless calls if a drain has no others left. Call with the lock held.
func (d *Drain) cancelEndless() {
	if d.idle == nil {
		return
	}
	for c := range d.calls {
		if !c.endless {
			return
		}
	}
	for c := range d.calls {
		c.cancel(problem.Draining())
	}
}

// Track returns a handler that counts the proxied calls of next, and rejects new ones once Wait was called.
func (d *Drain) Track(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.URL.Path, Prefix) {
			next.ServeHTTP(w, r)
			return
		}
		ctx, cancel := context.WithCancelCause(r.Context())
		defer cancel(nil)
		c := &trackedCall{cancel: cancel, w: w, drain: d}
		if !d.enter(c) {
			rejectUnsent(w, r)
			return
		}
		defer d.leave(c)
		next.ServeHTTP(w, r.WithContext(context.WithValue(ctx, trackedKey{}, c)))
	})
}

// rejectUnsent rejects a call that arrives during the drain.
func rejectUnsent(w http.ResponseWriter, r *http.Request) {
	if isMCPStream(r) { // a client retries after a broken connection, but may end its session after an error status
		panic(http.ErrAbortHandler)
	}
	// A caller that is still sending would see a reset connection instead of the response.
	const discardBytes = 32 << 20
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(abortWithin))
	_, _ = io.CopyN(io.Discard, r.Body, discardBytes)
	w.Header().Set("Content-Type", "application/problem+json")
	w.Header().Set("Retry-After", "1")
	w.Header().Set(api.NotSentHeader, "draining")
	if r.ProtoMajor == 1 { // an HTTP/2 connection may also carry agents' sessions
		w.Header().Set("Connection", "close") // so that the retry can reach another node
	}
	w.WriteHeader(http.StatusServiceUnavailable)
	_ = json.NewEncoder(w).Encode(problem.ProxyBody(problem.Draining())) // fails only if the caller disconnected
}

func (d *Drain) enter(c *trackedCall) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.idle != nil {
		return false
	}
	if d.calls == nil {
		d.calls = map[*trackedCall]struct{}{}
	}
	d.calls[c] = struct{}{}
	return true
}

func (d *Drain) leave(c *trackedCall) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if delete(d.calls, c); d.idle != nil && len(d.calls) == 0 {
		close(d.idle)
	}
	if !c.endless {
		d.cancelEndless()
	}
}

// Wait rejects new calls and waits for those in progress. After limit it aborts them, and returns their number.
// If there are calls, it first passes their number to waiting. Call it once.
func (d *Drain) Wait(limit time.Duration, waiting func(calls int)) (aborted int) {
	d.mu.Lock()
	d.idle = make(chan struct{})
	calls := len(d.calls)
	d.cancelEndless()
	d.mu.Unlock()
	if calls == 0 {
		return 0
	}
	waiting(calls)
	select {
	case <-d.idle:
		return 0
	case <-time.After(limit):
	}
	d.mu.Lock()
	for c := range d.calls {
		c.cancel(problem.UpstreamFailed("the origin", errors.New("this node stopped before the call had finished")))
		rc := http.NewResponseController(c.w) // a caller that neither reads nor sends would block the handler
		_, _ = rc.SetWriteDeadline(time.Now().Add(abortWithin/2)), rc.SetReadDeadline(time.Now().Add(abortWithin/2))
	}
	aborted = len(d.calls)
	d.mu.Unlock()
	select {
	case <-d.idle:
	case <-time.After(abortWithin):
	}
	return aborted
}
