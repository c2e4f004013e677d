package memnet

import (
	"bytes"
	"io"
	"net"
	"syscall"
	"time"
)

type listener struct {
	socket
	backlog []*conn
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.local) }

func (l *listener) Accept() (net.Conn, error) {
	l.changed.L.Lock()
	defer l.changed.L.Unlock()
	if err := l.await("accept", func() bool { return len(l.backlog) > 0 }); err != nil {
		return nil, err
	}
	c := l.backlog[0]
	l.backlog = l.backlog[1:]
	return c, nil
}

func (l *listener) Close() error { return l.update(l.close) }

func (l *listener) close() {
	if l.closed {
		return
	}
	l.closed = true
	delete(l.host.listeners, l.local.Port())
	for _, c := range l.backlog {
		c.close()
	}
	l.changed.Broadcast()
}

// conn is one end of a connection.
type conn struct {
	socket
	peer     *conn
	inFlight []segment // sent by the peer and not yet received
	received bytes.Buffer
	eof      bool // the peer has stopped writing
	reset    bool // the peer has also stopped reading
}

type segment struct {
	data       []byte
	eof, reset bool
	due        time.Time
}

func (c *conn) LocalAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.local) }
func (c *conn) RemoteAddr() net.Addr { return c.peer.LocalAddr() }

func (c *conn) Read(b []byte) (int, error) {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	if err := c.await("read", func() bool { return c.received.Len() > 0 || c.eof || len(b) == 0 }); err != nil {
		return 0, err
	}
	if c.received.Len() == 0 && c.eof {
		return 0, io.EOF
	}
	return c.received.Read(b)
}

func (c *conn) Write(b []byte) (int, error) {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	if err := c.check("write", c.writeDeadline); err != nil {
		return 0, err
	}
	if c.reset {
		return 0, opError("write", c.peer.local, syscall.ECONNRESET)
	}
	rest := bytes.Clone(b)
	for ; len(rest) > maxSegment && c.host.shaped(c.peer.host); rest = rest[maxSegment:] {
		c.send(segment{data: rest[:maxSegment]})
	}
	c.send(segment{data: rest})
	return len(b), nil
}

func (c *conn) CloseWrite() error { return c.update(func() { c.send(segment{eof: true}) }) }

func (c *conn) Close() error { return c.update(c.close) }

func (c *conn) close() {
	if !c.closed {
		c.closed = true
		delete(c.host.conns, c)
		c.send(segment{eof: true, reset: true})
		c.changed.Broadcast()
	}
}

func (c *conn) send(s segment) {
	n, to := c.host.net, c.peer
	s.due = c.host.transmit(to.host, len(s.data))
	to.inFlight = append(to.inFlight, s)
	n.pending[to] = true
	if wait := time.Until(s.due); wait > 0 {
		time.AfterFunc(wait, func() { _ = to.update(to.deliver) })
	}
	to.deliver()
}

// deliver receives the segments that are due, unless the link is cut.
func (c *conn) deliver() {
	n := c.host.net
	for ; len(c.inFlight) > 0; c.inFlight = c.inFlight[1:] {
		s := &c.inFlight[0]
		if !n.passes(c.peer.host, c.host) || s.due.After(time.Now()) {
			return
		}
		c.received.Write(s.data)
		c.eof, c.reset = c.eof || s.eof, c.reset || s.reset
		c.changed.Broadcast()
	}
	delete(n.pending, c)
}
