//go:build integration

package clustertest_test

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/client/link"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// middlebox is a NAT or a proxy between the link and the hub, which forgets idle connections.
type middlebox struct {
	timeout time.Duration // 0: it forgets none
	drop    string        // silent, reset or close

	dials, sessions atomic.Int32
}

type middleboxConn struct {
	net.Conn
	box       *middlebox
	idle      *time.Timer
	forgotten atomic.Bool
}

func (m *middlebox) wrap(conn net.Conn) net.Conn {
	m.dials.Add(1)
	if m.timeout == 0 {
		return conn
	}
	c := &middleboxConn{Conn: conn, box: m}
	c.idle = time.AfterFunc(m.timeout, func() {
		c.forgotten.Store(true)
		if m.drop == "close" {
			conn.Close()
		}
	})
	return c
}

func (c *middleboxConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.idle.Reset(c.box.timeout)
	}
	return n, err
}

func (c *middleboxConn) Write(b []byte) (int, error) {
	if !c.forgotten.Load() {
		c.idle.Reset(c.box.timeout)
		return c.Conn.Write(b)
	}
	if c.box.drop == "reset" {
		c.Conn.Close()
	}
	return len(b), nil
}

// restartBehind replaces the link with one whose connections pass through a middlebox.
func (l *linked) restartBehind(box *middlebox) {
	l.check(l.stop())
	cfg := l.config(l.site)
	cfg.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := l.uplink.Dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return box.wrap(conn), nil
	}
	cfg.OnStatus = func(online bool) {
		if online {
			box.sessions.Add(1)
		}
	}
	l.site.Go(func(ctx context.Context) { _ = link.Run(ctx, cfg) })
	l.hub.Advance(30 * time.Second)
}

// crossOne runs a task, and returns the time until its origin has the result.
func (w way) crossOne(key string) time.Duration {
	w.t.Helper()
	began := time.Now()
	id := w.origin.Nodes[0].MustSubmitMany(1, w.spec(w.plain, ""))[0]
	w.complete(w.work(w.plain), `"`+key+`"`)
	w.expectResult(id, `"`+key+`"`)
	return time.Since(began)
}

func TestUploadAfterAPauseNeedsNoHandshake(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		box := &middlebox{}
		l.restartBehind(box)
		l.up().crossOne("first")
		for _, pause := range []time.Duration{90 * time.Second, 5 * time.Minute, 9 * time.Minute} {
			before := box.dials.Load()
			l.hub.Advance(pause)
			l.up().crossOne(pause.String())
			if dials := box.dials.Load() - before; dials != 0 {
				t.Errorf("an upload after %v opened %d connections, want none", pause, dials)
			}
		}
	})
}

func TestDroppedIdleConnectionIsNoOutage(t *testing.T) {
	for drop, limit := range map[string]time.Duration{"silent": 4 * time.Second, "reset": time.Second, "close": time.Second} {
		t.Run(drop, func(t *testing.T) {
			runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
				box := &middlebox{timeout: 61 * time.Second, drop: drop}
				l.restartBehind(box)
				for i, w := range []way{l.up(), l.up(), l.down(), l.down()} {
					if took := w.crossOne(fmt.Sprint(i)); took > limit {
						t.Errorf("task %d (%s) took %v, want at most %v", i, w.plain, took, limit)
					}
					l.hub.Advance(3 * time.Minute)
				}
				if sessions := box.sessions.Load(); sessions != 1 {
					t.Errorf("the link went online %d times, want once", sessions)
				}
			})
		})
	}
}
