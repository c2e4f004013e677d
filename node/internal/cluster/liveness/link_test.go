package liveness

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/node/internal/linkwire"
)

type probedConn struct {
	net.Conn
	silent atomic.Bool
}

func (c *probedConn) SetKeepAlive(on bool) error {
	c.silent.Store(!on)
	return nil
}

// singleListener accepts one connection.
type singleListener struct {
	net.Listener
	conn net.Conn
}

func (l *singleListener) Accept() (net.Conn, error) {
	conn := l.conn
	if conn == nil {
		return nil, net.ErrClosed
	}
	l.conn = nil
	return conn, nil
}

func (l *singleListener) Close() error { return nil }

func TestIdleTimeoutFollowsTheLastRequest(t *testing.T) {
	const ordinary = 2 * time.Minute
	for _, c := range []struct {
		paths []string
		want  time.Duration
	}{
		{[]string{"/other"}, ordinary},
		{[]string{"/link"}, linkwire.IdleTimeout},
		{[]string{"/link", "/link"}, linkwire.IdleTimeout},
		{[]string{"/link", "/other"}, ordinary},
	} {
		synctest.Test(t, func(t *testing.T) {
			client, raw := net.Pipe()
			accepted := &probedConn{Conn: raw}
			server := &http.Server{IdleTimeout: ordinary, ConnState: ConnState, ConnContext: ConnContext}
			server.Handler = http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				if accepted.silent.Load() {
					t.Errorf("%v: the probes are off during %s", c.paths, r.URL)
				}
				if r.URL.Path == "/link" {
					From(r.Context()).KeepForLink()
				}
			})
			_ = server.Serve(Listener{&singleListener{conn: accepted}}) // returns once it has accepted the connection
			responses := bufio.NewReader(client)
			for _, path := range c.paths {
				fmt.Fprintf(client, "GET %s HTTP/1.1\r\nHost: hub\r\n\r\n", path)
				if _, err := http.ReadResponse(responses, nil); err != nil {
					t.Fatal(err)
				}
			}
			began := time.Now()
			_, _ = io.Copy(io.Discard, responses)
			if idle := time.Since(began); idle != c.want {
				t.Errorf("%v: closed after %v, want %v", c.paths, idle, c.want)
			}
			if silent := accepted.silent.Load(); silent != (c.want != ordinary) {
				t.Errorf("%v: got probes %t while idle, want them only for other clients", c.paths, !silent)
			}
		})
	}
}
