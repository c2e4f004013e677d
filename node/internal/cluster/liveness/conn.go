package liveness

import (
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// recovery is how long after a gap in the data a close is still treated as a possible link failure. It allows
// time for a recovered link to deliver its delayed data, and for the session to shut down.
const recovery = 6 * time.Second

// Conn records when data arrives on a connection. A nil *Conn stands for an
// in-process or local client, which is never silent.
type Conn struct {
	net.Conn
	origin time.Time

	// These fields hold durations, or times as offsets from the origin field.
	maxGap   atomic.Int64 // longest normal pause between reads; 0: the client sends no keepalives
	lastRead atomic.Int64
	gapEnded atomic.Int64 // when the last gap in the data ended; 0 if there was none
	ended    atomic.Int64 // when reading failed; 0 if it has not failed

	unreachable atomic.Bool
	proxied     atomic.Bool
	link        atomic.Int32 // see link.go

	corked atomic.Pointer[[]byte] // holds the writes since Cork; nil if the connection is not corked
}

// Listener wraps each accepted connection in a [Conn].
type Listener struct{ net.Listener }

// Accept implements net.Listener.
func (l Listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &Conn{Conn: c, origin: time.Now()}, nil
}

type connKey struct{}

// ConnContext stores a connection in the context of its requests.
func ConnContext(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, c)
}

// From returns the connection of a request, or nil.
func From(ctx context.Context) *Conn {
	c, _ := ctx.Value(connKey{}).(*Conn)
	return c
}

// Unwrap returns the accepted connection without any wrapper.
func (c *Conn) Unwrap() net.Conn {
	if inner, ok := c.Conn.(interface{ Unwrap() net.Conn }); ok {
		return inner.Unwrap()
	}
	return c.Conn
}

func (c *Conn) now() int64 { return int64(time.Since(c.origin)) + 1 }

// Read implements net.Conn.
func (c *Conn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		now := c.now()
		if c.gapAt(now) {
			c.gapEnded.Store(now)
		}
		c.lastRead.Store(now)
	}
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		c.noteError(err)
		c.ended.CompareAndSwap(0, c.now())
	}
	return n, err
}

// Write implements net.Conn.
func (c *Conn) Write(p []byte) (int, error) {
	if b := c.corked.Load(); b != nil {
		*b = append(*b, p...)
		return len(p), nil
	}
	n, err := c.Conn.Write(p)
	if err != nil {
		c.noteError(err)
	}
	return n, err
}

// corkBuffers pools the buffers of corked connections.
var corkBuffers = sync.Pool{New: func() any { return new([]byte) }}

// Cork collects the writes until Uncork, so that they cost one system call. Only the calling goroutine may write in
// that time.
func (c *Conn) Cork() { c.corked.Store(corkBuffers.Get().(*[]byte)) }

// Uncork sends the collected writes. If that fails, it closes the connection, because their callers saw no error.
func (c *Conn) Uncork() {
	b := c.corked.Swap(nil)
	if _, err := c.Write(*b); err != nil {
		_ = c.Close()
	}
	*b = (*b)[:0]
	corkBuffers.Put(b)
}

// noteError marks the client as unreachable if err shows that the kernel gave up on the connection.
func (c *Conn) noteError(err error) {
	if errors.Is(err, syscall.ETIMEDOUT) || errors.Is(err, syscall.EHOSTUNREACH) || errors.Is(err, syscall.ENETUNREACH) {
		c.unreachable.Store(true)
	}
}

func (c *Conn) gapAt(now int64) bool {
	limit := c.maxGap.Load()
	return limit > 0 && now-c.lastRead.Load() > limit
}

// Expect declares that a healthy client sends something at least once per interval. The added margin is small
// enough that a 4 s interval stays below 5 s, the time after which clients give up on a ping.
func (c *Conn) Expect(interval time.Duration) {
	if c != nil {
		c.maxGap.Store(int64(interval + interval*3/16))
	}
}

// Abandoned records that the client gave up on the connection but is still running.
func (c *Conn) Abandoned() {
	if c != nil {
		c.unreachable.Store(true)
	}
}

// SetProxied records that the connection comes from a proxy, whose restart would close it although the client runs.
func (c *Conn) SetProxied() {
	if c != nil {
		c.proxied.Store(true)
	}
}

// Proxied reports whether SetProxied was called.
func (c *Conn) Proxied() bool { return c != nil && c.proxied.Load() }

// Stalled reports whether a keepalive is overdue.
func (c *Conn) Stalled() bool { return c != nil && c.gapAt(c.now()) }

// Silent reports whether a session that just ended may have ended because of a network failure, in which case
// the client may still be running.
func (c *Conn) Silent() bool {
	if c == nil {
		return false
	}
	at := c.ended.Load()
	if at == 0 {
		at = c.now()
	}
	gap := c.gapEnded.Load()
	return c.unreachable.Load() || c.gapAt(at) || gap != 0 && at-gap < int64(recovery)
}

// Reset closes the connection so that the client gets an error rather than the end of the data.
func (c *Conn) Reset() {
	if c == nil {
		return
	}
	raw := c.Unwrap()
	if secured, ok := raw.(interface{ NetConn() net.Conn }); ok {
		raw = secured.NetConn()
	}
	if tcp, ok := raw.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0) // fails only if the connection is closed
	}
	raw.Close()
}
