package netdial

// A link keeps its idle connections for minutes, and sends no keepalive probes on them. A NAT or a proxy may drop such a
// connection without telling either end, and a request on it would then wait for its whole timeout.
//
// A request on a dormant connection therefore has the header "Expect: 100-continue". Its body follows at once, so this
// adds no round trip, and the server acknowledges even a long poll immediately. Without that acknowledgement, the request
// is repeated on a new connection. Every request of a link is safe to repeat.

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync"
	"time"

	"github.com/quorate/quorate/node/internal/linkwire"
)

const (
	dormantAfter = time.Minute     // without a request or a response; longer than a link's poll
	wakeTimeout  = 3 * time.Second // for the first byte from a dormant connection
)

// LinkTransport is the HTTP/1.1 transport of a link. The context of each request must end after its response is read.
type LinkTransport struct {
	pool *http.Transport

	mu     sync.Mutex               // guards probed
	probed map[net.Conn]*time.Timer // the connections that are not dormant, with the timers that end their probes
}

// NewLinkTransport raises the idle timeout of pool, and returns a transport that uses it.
func NewLinkTransport(pool *http.Transport) *LinkTransport {
	pool.IdleConnTimeout = linkwire.IdleTimeout
	return &LinkTransport{pool: pool, probed: map[net.Conn]*time.Timer{}}
}

// CloseIdleConnections is called by http.Client.
func (t *LinkTransport) CloseIdleConnections() { t.pool.CloseIdleConnections() }

// RoundTrip implements http.RoundTripper.
func (t *LinkTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, dropped, err := t.try(req.Clone(req.Context()))
	if !dropped {
		return resp, err
	}
	t.pool.CloseIdleConnections() // the pool returns its newest connection first, so the others are dormant too
	again := req.Clone(req.Context())
	if req.GetBody != nil {
		if again.Body, err = req.GetBody(); err != nil {
			return nil, err
		}
	}
	resp, _, err = t.try(again)
	return resp, err
}

// try sends a request, and may change its header. It reports whether the request failed on a connection that was
// dormant or had never been used. A server closes the latter after a few seconds.
func (t *LinkTransport) try(req *http.Request) (resp *http.Response, dropped bool, err error) {
	linkwire.ShortenRequest(req)
	ctx, cancel := context.WithCancel(req.Context())
	giveUp := time.AfterFunc(wakeTimeout, cancel)
	giveUp.Stop() // until the request has a dormant connection
	defer giveUp.Stop()
	var conn net.Conn
	var dormant, unused bool
	trace := &httptrace.ClientTrace{
		GotConn: func(got httptrace.GotConnInfo) { // in this goroutine, before the request is written
			conn = got.Conn
			wasActive := t.recordUse(conn, got.Reused)
			unused = got.WasIdle && !wasActive
			if got.IdleTime < dormantAfter {
				return
			}
			dormant = true
			giveUp.Reset(wakeTimeout)
			if req.ContentLength > 0 {
				req.Header.Set("Expect", "100-continue")
			}
		},
		GotFirstResponseByte: func() { giveUp.Stop() },
	}
	resp, err = t.pool.RoundTrip(req.WithContext(httptrace.WithClientTrace(ctx, trace)))
	if err != nil {
		return nil, (dormant || unused) && req.Context().Err() == nil, err
	}
	if dormant && resp.StatusCode >= http.StatusBadRequest { // a proxy may refuse the header with any status
		resp.Body.Close()
		return nil, true, errors.New(resp.Status)
	}
	t.recordUse(conn, true)
	return resp, false, nil
}

// recordUse keeps a connection's probes on for dormantAfter. It reports whether they were on.
func (t *LinkTransport) recordUse(conn net.Conn, reused bool) (wasActive bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if timer := t.probed[conn]; timer != nil {
		timer.Reset(dormantAfter)
		return true
	}
	if reused {
		linkwire.SetKeepAlive(conn, true)
	}
	t.probed[conn] = time.AfterFunc(dormantAfter, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.probed, conn)
		linkwire.SetKeepAlive(conn, false)
	})
	return false
}
