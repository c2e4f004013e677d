package linkwire

import (
	"crypto/tls"
	"net"
	"time"
)

// IdleTimeout is how long a link and its hub keep an idle connection, so that the next task needs no TLS handshake.
const IdleTimeout = 10 * time.Minute

// SetKeepAlive turns a connection's TCP keepalive probes on or off. Within minutes, they cost more bytes than the
// handshake that an idle connection saves. It ignores a connection that is closed or is not TCP.
func SetKeepAlive(conn net.Conn, on bool) {
	switch conn := conn.(type) {
	case *tls.Conn:
		SetKeepAlive(conn.NetConn(), on)
	case interface{ SetKeepAlive(bool) error }:
		_ = conn.SetKeepAlive(on)
	}
}
