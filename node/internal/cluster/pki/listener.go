package pki

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"sync"

	"github.com/quorate/quorate/node/internal/problem"
)

// OptionalTLS returns a listener that accepts TLS connections. It also accepts plaintext connections as long
// as the callback plain returns true, so that a cluster can migrate to TLS on the same port. Rejected
// plaintext clients receive an HTTP error.
func OptionalTLS(l net.Listener, c *tls.Config, plain func() bool) net.Listener {
	return &sniffListener{l, c, plain}
}

type sniffListener struct {
	net.Listener
	config *tls.Config
	plain  func() bool
}

func (l *sniffListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &sniffConn{Conn: c, of: l}, nil
}

// tlsWanted is the response body for plaintext clients when TLS is required.
var tlsWanted, _ = json.Marshal(problem.TLSWanted.Errorf("this address requires TLS"))

// handshake is the first byte of a TLS connection. No HTTP request starts with it.
const handshake = 0x16

// sniffConn is a connection that detects TLS or plaintext from the client's first byte.
type sniffConn struct {
	net.Conn
	of   *sniffListener
	once sync.Once
	in   net.Conn // the TLS or plaintext connection, once detected
	err  error
}

func (c *sniffConn) decide() (net.Conn, error) {
	c.once.Do(func() {
		first := make([]byte, 1)
		if _, c.err = c.Conn.Read(first); c.err != nil {
			return
		}
		c.in = &replayConn{Conn: c.Conn, first: first}
		switch {
		case first[0] == handshake:
			c.in = tls.Server(c.in, c.of.config)
		case !c.of.plain():
			_, _ = fmt.Fprintf(c.Conn, "HTTP/1.1 400 Bad Request\r\nContent-Type: application/problem+json\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s", len(tlsWanted), tlsWanted)
			c.err = io.EOF // close without waiting for the client to read the response
		}
	})
	return c.in, c.err
}

// NetConn returns the connection below TLS, as [tls.Conn.NetConn] does.
func (c *sniffConn) NetConn() net.Conn { return c.Conn }

func (c *sniffConn) Read(b []byte) (int, error) {
	in, err := c.decide()
	if err != nil {
		return 0, err
	}
	return in.Read(b)
}

// Write blocks until the client's first byte has determined the protocol.
func (c *sniffConn) Write(b []byte) (int, error) {
	in, err := c.decide()
	if err != nil {
		return 0, err
	}
	return in.Write(b)
}

// replayConn is a connection that replays the bytes already read from it.
type replayConn struct {
	net.Conn
	first []byte
}

func (c *replayConn) Read(b []byte) (int, error) {
	if len(c.first) > 0 {
		n := copy(b, c.first)
		c.first = c.first[n:]
		return n, nil
	}
	return c.Conn.Read(b)
}
