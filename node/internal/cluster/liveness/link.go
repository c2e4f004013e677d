package liveness

// An http.Server has one idle timeout for all connections. It reports StateIdle, and then sets that timeout as the read
// deadline. For a link's connection, Conn replaces this one deadline.

import (
	"net"
	"net/http"
	"time"

	"github.com/quorate/quorate/node/internal/linkwire"
)

// The values of Conn.link.
const (
	linkNone    int32 = iota
	linkServed        // the current request is a link's
	linkIdle          // that request has ended, and the server is about to set its idle timeout
	linkWaiting       // for the next request, without keepalive probes
)

// KeepForLink makes an HTTP/1 connection wait for [linkwire.IdleTimeout] after the current request, which must be
// authorized. It does not apply to later requests, because a proxy may share the connection among clients.
func (c *Conn) KeepForLink() {
	if c != nil {
		c.link.Store(linkServed)
	}
}

// ConnState is the hook for http.Server.ConnState.
func ConnState(conn net.Conn, state http.ConnState) {
	if c, ok := conn.(*Conn); ok && state == http.StateIdle {
		c.link.CompareAndSwap(linkServed, linkIdle)
	}
}

// SetReadDeadline implements net.Conn.
func (c *Conn) SetReadDeadline(deadline time.Time) error {
	switch c.link.Load() {
	case linkIdle:
		c.link.Store(linkWaiting)
		linkwire.SetKeepAlive(c.Unwrap(), false)
		deadline = time.Now().Add(linkwire.IdleTimeout)
	case linkWaiting: // the next request has begun
		c.link.Store(linkNone)
		linkwire.SetKeepAlive(c.Unwrap(), true)
	}
	return c.Conn.SetReadDeadline(deadline)
}
