package peer

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/node/internal/cluster/timing"
)

// Local reasons for closing a connection.
var (
	errReplaced    = errors.New("replaced by a newer connection")
	errRemoved     = errors.New("peer was removed")
	errIdleTimeout = errors.New("no traffic within the timeout")
)

// conn is one established main connection.
type conn struct {
	t             *Transport
	peer          *remote
	h             Handler
	nc            *countingConn
	fr            *frameReader // used only by the read goroutine
	inline        *inlineCall  // likewise
	out           *outbox
	compressAbove int
	dialled       string          // the peer's address; empty for an inbound connection
	ctx           context.Context // parent context of inbound requests
	cancel        context.CancelFunc
	timing        atomic.Pointer[timing.Timing] // from the peer's offer; stored by the read goroutine
	paced         atomic.Bool                   // the peer has offered pacing; stored by the read goroutine
	trips         roundTrips
	progress      progress
	lastPong      atomic.Uint64 // token of the last answered ping; stored by the read goroutine
	sent          atomic.Uint64 // bytes sent; stored by the write goroutine
	inflight      atomic.Int64  // running requests; the read goroutine increments it, and each request decrements it
	done          chan struct{} // closed after teardown and PeerDown

	calls   callTable
	running struct { // requests that can be cancelled
		sync.Mutex
		cancel map[uint64]context.CancelFunc
	}
	mu struct {
		sync.Mutex
		why error // first reason to close
	}
}

// install makes a new connection the current one for r, after the previous one is torn down. It
// returns nil if the peer's incarnation is stale, r was removed or the transport is closed.
func (t *Transport) install(r *remote, h Handler, nc *countingConn, fr *frameReader, hi *hello) *conn {
	r.installing.Lock()
	defer r.installing.Unlock()
	if _, newest := r.name(); hi.incarnation != 0 && hi.incarnation < newest {
		return nil
	}
	if old := r.conn.Load(); old != nil {
		old.closeWith(errReplaced)
		<-old.done
	}
	if r.ctx.Err() != nil {
		return nil
	}
	fr.max = t.cfg.MaxFrameBytes
	c := &conn{t: t, peer: r, h: h, nc: nc, fr: fr, out: newOutbox(t.cfg.MaxQueueBytes), compressAbove: t.compressAbove(nc), done: make(chan struct{})}
	c.ctx, c.cancel = context.WithCancel(r.ctx)
	c.calls.waiting = make(map[uint64]*call)
	c.running.cancel = make(map[uint64]context.CancelFunc)
	c.trips.reported = make(map[uint64]time.Duration)
	c.sendOffer()
	r.recordConnected(hi)
	r.conn.Store(c)
	if r.ctx.Err() != nil { // RemovePeer may have loaded r.conn before the store
		c.closeWith(errRemoved)
	}
	return c
}

// compressAbove returns the compression threshold for nc. By default loopback traffic is not
// compressed, because copying is cheaper than s2.
func (t *Transport) compressAbove(nc net.Conn) int {
	if t.cfg.CompressAbove != 0 {
		return t.cfg.CompressAbove
	}
	if a, ok := nc.RemoteAddr().(*net.TCPAddr); ok && a.IP.IsLoopback() {
		return -1
	}
	return defaultCompressAbove
}

// serve runs an installed connection until it closes.
func (c *conn) serve() {
	c.h.PeerUp(c.peer.id)
	var wg sync.WaitGroup
	stopBeat := make(chan struct{})
	wg.Go(c.write)
	wg.Go(func() { c.keepAlive(stopBeat) })
	err := c.read()
	c.closeWith(err)
	close(stopBeat)
	wg.Wait()
	c.cancel()
	c.peer.conn.CompareAndSwap(c, nil)
	c.calls.fail(c.out.close())
	c.mu.Lock()
	why := c.mu.why
	c.mu.Unlock()
	c.peer.recordDisconnected(c, why)
	c.t.cfg.Logger.Debug("peer connection closed", "layer", layer, "peer", c.nc.RemoteAddr().String(), "error", why)
	c.h.PeerDown(c.peer.id)
	close(c.done)
}

// closeWith closes the connection and records the first reason.
func (c *conn) closeWith(why error) {
	c.mu.Lock()
	if c.mu.why == nil {
		c.mu.why = why
	}
	c.mu.Unlock()
	c.out.close()
	_ = c.nc.Close()
}

// write sends queued frames, one chunk at a time.
func (c *conn) write() {
	var ch *chunk
	for {
		if ch = c.out.take(ch); ch == nil {
			return
		}
		n, err := c.nc.Write(ch.b[:ch.n])
		c.sent.Add(uint64(n))
		if err != nil {
			c.closeWith(err)
			return
		}
	}
}

// read dispatches incoming frames until the connection closes, and returns the cause.
func (c *conn) read() error {
	var f frame
	var parts assembly
	for {
		complete, err := true, c.fr.next(&f)
		if err == nil && f.typ == typePart {
			complete, err = parts.add(&f, c.fr.max)
		}
		if err == nil && complete {
			err = c.dispatch(&f)
		}
		if err != nil {
			if isViolation(err) && c.t.refusals.allow(c.nc.RemoteAddr().String(), RefusedMalformed) {
				c.t.cfg.Logger.Warn("peer sent a bad frame; connection closed", "layer", layer, "peer", c.nc.RemoteAddr().String(), "error", err)
			}
			return err
		}
	}
}

func (c *conn) dispatch(f *frame) error {
	switch f.typ {
	case typeRaft:
		c.h.Raft(c.peer.id, f.shard, f.body)
	case typeNotify:
		if f.kind == notifyOffer {
			c.handleOffer(f.body)
		} else {
			c.handleNotification(f.kind, f.body)
		}
	case typeRequest:
		c.request(f)
	case typeResponse:
		c.calls.deliver(f)
	case typeCancel:
		c.running.Lock()
		if cancel := c.running.cancel[f.id]; cancel != nil {
			cancel()
		}
		c.running.Unlock()
	case typePing:
		c.handlePing(f)
	case typePong:
		c.handlePong(f)
	case typeMark:
		if f.kind == markSaturated {
			c.recordProgress()
		}
		_, _ = c.out.put(laneUrgent, &frame{typ: typeMarkAck, id: f.id}, 0) // the peer repeats a mark that stays unanswered
	case typeMarkAck:
		if c.out.acknowledged(f.id) {
			c.recordProgress()
		}
	default:
		return fmt.Errorf("%w: type %d", errFrameUnexpected, f.typ)
	}
	return nil
}

// isViolation reports whether err is a protocol violation rather than a network error.
func isViolation(err error) bool {
	for _, e := range []error{errFrameLarge, errFrameShort, errFrameType, errFrameCRC, errFrameS2, errFrameUnexpected} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}

// maxKeepAliveStep is the longest interval between two checks of a connection.
const maxKeepAliveStep = 500 * time.Millisecond

// keepAlive sends pings and closes the connection after DeadAfter without traffic. The first pings follow each
// other closely, so that the round-trip time is soon known and reported.
func (c *conn) keepAlive(stop <-chan struct{}) {
	step := min(c.t.cfg.PingInterval, c.t.cfg.DeadAfter/6, maxKeepAliveStep)
	c.ping()
	if until := c.t.cfg.UntilBeat; until != nil {
		self, _, _ := c.t.self()
		t := time.NewTimer(until(self.RaftID))
		defer t.Stop()
		select {
		case <-stop:
			return
		case <-t.C:
		}
	}
	tick := time.NewTicker(step)
	defer tick.Stop()
	last := time.Now()
	heard, pinged := last, last
	var received uint64
	for pings := 1; ; {
		select {
		case <-stop:
			return
		case <-tick.C:
		}
		now := time.Now()
		if n := c.nc.received.Load(); n != received || now.Sub(last) > 2*step {
			// A late tick means that this process was paused. Restart the timeout so that the
			// reader can process buffered data first.
			received, heard = n, now
		}
		last = now
		if now.Sub(heard) >= c.t.cfg.DeadAfter {
			c.closeWith(fmt.Errorf("%w (%v)", errIdleTimeout, c.t.cfg.DeadAfter))
			return
		}
		quiet := min(now.Sub(pinged), now.Sub(heard)) >= c.t.cfg.PingInterval
		if quiet || pings <= minSamples+1 || now.Sub(pinged) >= c.t.cfg.measureInterval() {
			pinged, pings = now, pings+1
			c.ping()
		}
	}
}
