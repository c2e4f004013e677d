package limiter

import (
	"encoding/json"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// MaxConnections is the default limit on a node's API connections; the file descriptor limit may
// lower it. An idle connection costs about 10 KiB until its header timeout.
const MaxConnections = 16_384

// A rejected client has rejectTimeout to send its request and read the error. At most maxRejecting clients
// are sent an error at a time; further connections are closed without a response.
const (
	rejectTimeout = 2 * time.Second
	maxRejecting  = 64
)

// Listener limits the number of concurrently open connections.
type Listener struct {
	net.Listener
	limit, perHost int
	wg             sync.WaitGroup // goroutines that respond to rejected connections
	mu             struct {
		sync.Mutex
		open   int
		host   map[string]int
		away   map[net.Conn]struct{} // connections being rejected
		closed bool
	}
}

// Listen wraps l to allow at most limit connections in total, and three quarters of that from one host. If
// limit is 0, it uses MaxConnections. The limit is capped at half of the process's file descriptor limit.
func Listen(l net.Listener, limit int) *Listener {
	if limit <= 0 {
		limit = MaxConnections
	}
	limit = min(limit, maxFiles()/2)
	x := &Listener{Listener: l, limit: limit, perHost: max(limit*3/4, 1)}
	x.mu.host, x.mu.away = map[string]int{}, map[net.Conn]struct{}{}
	return x
}

// Accept returns the next connection that is within the limits.
func (l *Listener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		host, _, err := net.SplitHostPort(c.RemoteAddr().String())
		if err != nil {
			host = c.RemoteAddr().String()
		}
		if e := l.enter(host); e != nil {
			l.reject(c, e)
			continue
		}
		return &counted{Conn: c, leave: func() { l.leave(host) }}, nil
	}
}

// Close closes the listener. Accepted connections stay open.
func (l *Listener) Close() error {
	err := l.Listener.Close()
	l.mu.Lock()
	l.mu.closed = true
	for c := range l.mu.away {
		_ = c.Close()
	}
	l.mu.Unlock()
	l.wg.Wait()
	return err
}

func (l *Listener) enter(host string) *api.Error {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.mu.open >= l.limit:
		return problem.ConnectionsFull(l.mu.open)
	case l.mu.host[host] >= l.perHost:
		return problem.TooManyConnections.Errorf("%s has %d connections open to this node, which is the limit per host", host, l.mu.host[host])
	}
	l.mu.open++
	l.mu.host[host]++
	return nil
}

func (l *Listener) leave(host string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.open--
	drop(l.mu.host, host)
}

// reject sends an error response to a rejected client in the background.
func (l *Listener) reject(c net.Conn, e *api.Error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.closed || len(l.mu.away) >= maxRejecting {
		_ = c.Close() // no capacity to respond
		return
	}
	l.mu.away[c] = struct{}{}
	l.wg.Go(func() {
		writeRejection(c, e)
		l.mu.Lock()
		delete(l.mu.away, c)
		l.mu.Unlock()
	})
}

// writeRejection sends e as an HTTP response. It first waits for the request, because clients do not expect
// an earlier response. It then drains the connection, because closing with unread data sends a TCP
// reset that could discard the response.
func writeRejection(c net.Conn, e *api.Error) {
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(rejectTimeout)) // fails only on a closed connection
	b := make([]byte, 4<<10)
	if _, err := c.Read(b); err != nil {
		return
	}
	body, _ := json.Marshal(e) // plain fields always marshal
	_, err := fmt.Fprintf(c, "HTTP/1.1 %d Refused\r\nContent-Type: application/problem+json\r\nRetry-After: 1\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s", e.Status, len(body), body)
	half, ok := c.(interface{ CloseWrite() error })
	if err != nil || !ok || half.CloseWrite() != nil {
		return
	}
	for {
		if _, err := c.Read(b); err != nil {
			return // the read hit EOF or the deadline
		}
	}
}

// counted is a connection that counts against the limits until it is closed.
type counted struct {
	net.Conn
	leave func()
	once  sync.Once
}

// Unwrap returns the underlying connection.
func (c *counted) Unwrap() net.Conn { return c.Conn }

func (c *counted) Close() error {
	c.once.Do(c.leave)
	return c.Conn.Close()
}
