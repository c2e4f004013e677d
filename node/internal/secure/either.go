package secure

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"sync"

	"github.com/quorate/quorate/node/internal/problem"
)

// Either returns a listener that accepts TLS connections, and also plaintext ones while plain
// returns true. This lets a cluster migrate to TLS on the same port. Rejected plaintext clients
// receive an HTTP error.
func Either(l net.Listener, c *tls.Config, plain func() bool) net.Listener {
	return &either{l, c, plain}
}

type either struct {
	net.Listener
	config *tls.Config
	plain  func() bool
}

func (l *either) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &undecided{Conn: c, of: l}, nil
}

// tlsWanted is the response body for plaintext clients when TLS is required.
var tlsWanted, _ = json.Marshal(problem.TLSWanted())

// handshake is the first byte of a TLS connection. No HTTP request starts with it.
const handshake = 0x16

// undecided is a connection that detects TLS or plaintext from the client's first byte.
type undecided struct {
	net.Conn
	of   *either
	once sync.Once
	in   net.Conn // the TLS or plaintext connection, once detected
	err  error
}

func (c *undecided) decide() (net.Conn, error) {
	c.once.Do(func() {
		first := make([]byte, 1)
		if _, c.err = c.Conn.Read(first); c.err != nil {
			return
		}
		c.in = &begun{Conn: c.Conn, first: first}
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

func (c *undecided) Read(b []byte) (int, error) {
	in, err := c.decide()
	if err != nil {
		return 0, err
	}
	return in.Read(b)
}

// Write blocks until the client's first byte has determined the protocol.
func (c *undecided) Write(b []byte) (int, error) {
	in, err := c.decide()
	if err != nil {
		return 0, err
	}
	return in.Write(b)
}

// begun is a connection that replays the bytes already read from it.
type begun struct {
	net.Conn
	first []byte
}

func (c *begun) Read(b []byte) (int, error) {
	if len(c.first) > 0 {
		n := copy(b, c.first)
		c.first = c.first[n:]
		return n, nil
	}
	return c.Conn.Read(b)
}
