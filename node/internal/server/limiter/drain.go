package limiter

import (
	"context"
	"net"
	"net/http"
	"sync"
)

// Drain tracks the requests that a stopping node waits for. The zero value is ready for use.
type Drain struct {
	mu struct {
		sync.Mutex
		requests int
		unread   map[net.Conn]struct{} // accepted connections whose first request has not arrived yet
		idle     chan struct{}         // not nil while Wait waits
		closed   bool
	}
}

// trackedRequest is the context of a request that a Drain has admitted.
type trackedRequest struct {
	context.Context
	drain *Drain
	left  bool // guarded by drain.mu
}

type trackedRequestKey struct{}

func (r *trackedRequest) Value(key any) any {
	if key == (trackedRequestKey{}) {
		return r
	}
	return r.Context.Value(key)
}

// Enter admits a request and returns its context, which the caller must pass to [StopTracking] when the request ends.
// It returns false once Wait has returned.
func (d *Drain) Enter(ctx context.Context) (context.Context, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.closed {
		return ctx, false
	}
	d.mu.requests++
	return &trackedRequest{Context: ctx, drain: d}, true
}

// StopTracking tells the Drain of the request in ctx, if any, not to wait for it. A handler calls it before
// it starts a stream or a wait that lasts until the node has stopped. Further calls have no effect.
func StopTracking(ctx context.Context) {
	r, ok := ctx.Value(trackedRequestKey{}).(*trackedRequest)
	if !ok {
		return
	}
	d := r.drain
	d.mu.Lock()
	defer d.mu.Unlock()
	if !r.left {
		r.left = true
		d.mu.requests--
		d.signalIfIdle()
	}
}

// ConnState is the hook for http.Server.ConnState. A client whose connection was accepted is about to send a request.
func (d *Drain) ConnState(c net.Conn, state http.ConnState) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if state != http.StateNew {
		delete(d.mu.unread, c)
		d.signalIfIdle()
		return
	}
	if d.mu.unread == nil {
		d.mu.unread = map[net.Conn]struct{}{}
	}
	d.mu.unread[c] = struct{}{}
}

// signalIfIdle requires the lock.
func (d *Drain) signalIfIdle() {
	if d.mu.idle != nil && d.mu.requests+len(d.mu.unread) == 0 {
		close(d.mu.idle)
		d.mu.idle = nil
	}
}

// Wait waits until no tracked request is left or ctx ends, and returns the number of unfinished requests.
// Enter rejects all later requests. Call Wait once.
func (d *Drain) Wait(ctx context.Context) (unfinished int) {
	for {
		d.mu.Lock()
		unfinished = d.mu.requests
		if unfinished+len(d.mu.unread) == 0 || ctx.Err() != nil {
			d.mu.closed = true
			d.mu.Unlock()
			return unfinished
		}
		idle := make(chan struct{})
		d.mu.idle = idle
		d.mu.Unlock()
		select {
		case <-idle:
		case <-ctx.Done():
		}
	}
}
