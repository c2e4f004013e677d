package peer

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/node/internal/contain"
)

// countingConn counts the bytes received on a connection. keepAlive uses the count to detect
// liveness.
type countingConn struct {
	net.Conn
	raw      net.Conn      // the connection underneath Config.Guard; equal to Conn without a Guard
	received atomic.Uint64 // written by the reader, read by keepAlive and status
}

func (c *countingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.received.Add(uint64(n))
	return n, err
}

// Close closes the raw connection, because a TLS close could block on a peer that is not reading.
func (c *countingConn) Close() error { return c.raw.Close() }

// wrapConn wraps nc in a byte counter and, if configured, the Guard.
func (t *Transport) wrapConn(nc net.Conn, dialled bool) *countingConn {
	if t.cfg.Guard == nil {
		return &countingConn{Conn: nc, raw: nc}
	}
	return &countingConn{Conn: t.cfg.Guard.Wrap(nc, dialled), raw: nc}
}

// verifyIdentity rejects a peer whose authenticated node ID differs from the one in its hello.
func (t *Transport) verifyIdentity(nc *countingConn, h *hello) *RefusedError {
	if t.cfg.Guard == nil {
		return nil
	}
	id, err := t.cfg.Guard.Peer(nc.Conn)
	if err == nil && id != h.nodeID {
		err = fmt.Errorf("peer claims to be node %q, but its certificate is for %q", h.nodeID, id)
	}
	if err != nil {
		return &RefusedError{Code: RefusedIdentity, Text: err.Error(), Local: true}
	}
	return nil
}

// hello returns this node's handshake message for a connection to the peer with the given raft ID.
func (t *Transport) hello(purpose uint8, wanted uint64) hello {
	self, _, _ := t.self()
	return hello{version: protocolVersion, purpose: purpose, clusterID: self.ClusterID, raftID: self.RaftID, wanted: wanted,
		incarnation: self.Incarnation, cluster: self.Cluster, nodeID: self.NodeID}
}

// accept accepts connections until the listener is closed.
func (t *Transport) accept() {
	pause := time.NewTimer(0)
	defer pause.Stop()
	for {
		nc, err := t.ln.Accept()
		if err != nil {
			if t.ctx.Err() != nil {
				return
			}
			// The likely cause is running out of file descriptors, which is temporary.
			if t.refusals.allow("accept", 0) {
				t.cfg.Logger.Error("cannot accept peer connection", "layer", "L2", "error", err)
			}
			pause.Reset(acceptPause)
			select {
			case <-pause.C:
			case <-t.ctx.Done():
				return
			}
			continue
		}
		select {
		case t.handshakeSlots <- struct{}{}:
		default:
			_ = nc.Close() // over MaxHandshakes; the dialer will retry
			continue
		}
		c := t.wrapConn(nc, false)
		if !t.track(c) {
			return
		}
		t.wg.Go(func() {
			defer t.untrack(c)
			t.accepted(c)
		})
	}
}

const acceptPause = 50 * time.Millisecond

// noTLSReason is the rejection reason for a node that does not use TLS.
const noTLSReason = "the node does not use TLS, so it probably has no cluster key; start all nodes with the same cluster key"

// accepted handles an inbound connection: it performs the server side of the handshake, then serves it.
func (t *Transport) accepted(nc *countingConn) {
	var h hello
	var fr *frameReader
	ok := false
	_ = contain.Run(t.cfg.Logger, "peer handshake", func() { h, fr, ok = t.serverHandshake(nc) })
	<-t.handshakeSlots
	if !ok {
		return
	}
	switch h.purpose {
	case forPeer:
		t.mu.Lock()
		r, handler := t.remoteLocked(h.raftID), t.mu.handler
		t.mu.Unlock()
		if c := t.install(r, handler, nc, fr, &h); c != nil {
			c.serve()
		}
	case forSnapshot:
		t.serveSnapshot(nc, fr, &h)
		<-t.aux
	case forForm:
		t.serveForm(nc, fr, &h)
		<-t.aux
	}
}

// serverHandshake reads a hello and accepts or rejects it. If it accepts a snapshot or bootstrap connection,
// the caller must release a slot of the semaphore t.aux afterwards.
func (t *Transport) serverHandshake(nc *countingConn) (h hello, fr *frameReader, ok bool) {
	_ = nc.SetDeadline(t.cfg.handshakeDeadline())
	fr = newFrameReader(nc, maxHelloBytes)
	h, err := readHello(fr)
	known := &h
	var r *RefusedError
	switch {
	case err != nil && t.ctx.Err() != nil, errors.Is(err, io.EOF):
		return h, nil, false // shutting down, or a port probe
	case errors.As(err, new(tls.RecordHeaderError)):
		r, known = &RefusedError{Code: RefusedIdentity, Text: noTLSReason, Local: true}, nil
		nc.Conn = nc.raw // reply in plaintext so that the peer can read the reason
	case err != nil:
		r, known = &RefusedError{Code: RefusedMalformed, Text: err.Error(), Local: true}, nil
	default:
		if r = t.verifyIdentity(nc, &h); r == nil {
			r = t.checkHello(&h, false)
		}
	}
	if r == nil {
		r = t.refuseDuplicate(&h)
	}
	if r == nil && h.purpose != forPeer {
		select {
		case t.aux <- struct{}{}:
		default:
			r = &RefusedError{Code: RefusedBusy, Text: "too many snapshot and bootstrap connections", Local: true}
		}
	}
	if r != nil {
		r.Addr = nc.RemoteAddr().String()
		t.noteRefusal(r, known)
		_, _ = nc.Write(appendFrame(nil, &frame{typ: typeRefuse, body: appendRefusal(nil, r)}))
		return h, nil, false
	}
	w := t.hello(h.purpose, h.raftID)
	_, err = nc.Write(appendFrame(nil, &frame{typ: typeWelcome, body: w.append(nil)}))
	if err == nil {
		err = nc.SetDeadline(time.Time{})
	}
	if err != nil && h.purpose != forPeer {
		<-t.aux
	}
	return h, fr, err == nil
}

// link is an outbound connection that has completed the handshake.
type link struct {
	nc  *countingConn
	fr  *frameReader
	got hello
	// release detaches the connection from its dial context and closes it.
	release func()
}

// connect dials addr and performs the client side of the handshake. The connection is closed when
// ctx is done.
func (t *Transport) connect(ctx context.Context, addr string, purpose uint8, wanted uint64, maxBody int) (*link, error) {
	dial := t.cfg.Dial.Or(&net.Dialer{Timeout: t.cfg.DialTimeout})
	raw, err := dial(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	nc := t.wrapConn(raw, true)
	if !t.track(nc) {
		return nil, ErrClosed
	}
	untie := context.AfterFunc(ctx, func() { _ = nc.Close() })
	release := func() {
		untie()
		t.untrack(nc)
	}
	_ = nc.SetDeadline(t.cfg.handshakeDeadline())
	fr, got, err := clientHandshake(nc, t.hello(purpose, wanted), maxBody)
	if errors.As(err, new(tls.RecordHeaderError)) {
		err = &RefusedError{Code: RefusedIdentity, Text: noTLSReason, Local: true}
	}
	if err == nil {
		r := t.verifyIdentity(nc, &got)
		if r == nil {
			r = t.checkHello(&got, true)
		}
		if r == nil && wanted != 0 && got.raftID != wanted {
			r = &RefusedError{Code: RefusedWrongNode, Text: "another node listens at this address", Local: true}
		}
		if r == nil && got.purpose != purpose {
			r = &RefusedError{Code: RefusedMalformed, Text: "handshake response is for a different connection type", Local: true}
		}
		if r == nil {
			return &link{nc, fr, got, release}, nil
		}
		err = r
	}
	release()
	var r *RefusedError
	if errors.As(err, &r) {
		r.Addr = addr
		t.noteRefusal(r, nil)
	}
	if ctx.Err() != nil {
		err = errors.Join(ctx.Err(), err)
	}
	return nil, err
}

// backoffResetAfter is how long a connection must last to reset the redial backoff.
const backoffResetAfter = time.Second

// dial maintains a connection to r until r is removed or the transport closes.
func (t *Transport) dial(r *remote, h Handler) {
	pause := t.cfg.RedialMin
	timer := time.NewTimer(0)
	defer timer.Stop()
	for r.ctx.Err() == nil {
		if addr := r.address(); addr != "" {
			began := time.Now()
			l, err := t.connect(r.ctx, addr, forPeer, r.id, t.cfg.MaxFrameBytes)
			if err == nil {
				if c := t.install(r, h, l.nc, l.fr, &l.got); c != nil {
					c.dialled = addr
					c.serve()
				}
				l.release()
			} else if r.ctx.Err() == nil {
				r.recordFailure(addr, err)
				t.cfg.Logger.Debug("cannot dial peer", "layer", layer, "peer", addr, "error", err)
			}
			if time.Since(began) > backoffResetAfter && err == nil {
				pause = t.cfg.RedialMin
				continue
			}
		}
		timer.Reset(pause/2 + rand.N(pause/2+1))
		pause = min(2*pause, t.cfg.RedialMax)
		select {
		case <-timer.C:
		case <-r.kick:
			pause = t.cfg.RedialMin
		case <-r.ctx.Done():
		}
	}
}
