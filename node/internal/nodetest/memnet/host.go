package memnet

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"
)

// Host is a machine with one IP address.
type Host struct {
	net       *Network
	ip        netip.Addr
	crashed   bool
	ports     uint16 // counts ephemeral ports
	listeners map[uint16]*listener
	packets   map[uint16]*packetConn
	conns     map[*conn]bool

	uplink    int       // bits per second; 0: unlimited
	busyUntil time.Time // when the uplink has sent its queue
	delay     time.Duration
	sent      int
	writes    int // see Writes
}

const (
	firstEphemeralPort = 1 << 15
	connectTimeout     = 127 * time.Second // as on Linux
)

// IP returns the host's address.
func (h *Host) IP() string { return h.ip.String() }

// Unplug silently stops all traffic between this host and others.
func (h *Host) Unplug() { h.net.change(func() { h.net.unplugged[h] = true }) }

// Plug restores all links of this host.
func (h *Host) Plug() {
	h.net.change(func() {
		delete(h.net.unplugged, h)
		maps.DeleteFunc(h.net.cut, func(l link, _ bool) bool { return l.from == h || l.to == h })
	})
}

// CloseConns closes the host's connections, except those with the given hosts. New ones can be opened at once.
func (h *Host) CloseConns(except ...*Host) { h.net.change(func() { h.closeConns(except...) }) }

// Crash closes all sockets, as the kernel does when a process is killed. The
// host cannot dial until Boot.
func (h *Host) Crash() { h.net.change(h.crash) }

// Boot lets a crashed host dial again.
func (h *Host) Boot() { h.net.change(func() { h.crashed = false }) }

func (h *Host) closeConns(except ...*Host) {
	for c := range h.conns {
		if !slices.Contains(except, c.peer.host) {
			c.close()
		}
	}
}

func (h *Host) crash() {
	h.crashed = true
	h.closeConns()
	for _, l := range h.listeners {
		l.close()
	}
	for _, p := range h.packets {
		p.close()
	}
}

// socket returns a socket on a port; 0 picks one.
func (h *Host) socket(port uint16) socket {
	if port == 0 {
		h.ports++
		port = firstEphemeralPort | h.ports
	}
	return socket{host: h, local: netip.AddrPortFrom(h.ip, port), changed: sync.NewCond(&h.net.mu)}
}

// bind enters a new socket for the port of addr into a table of h.
func bind[T any](h *Host, table map[uint16]*T, addr string, wrap func(socket) *T) (*T, error) {
	_, text, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	port, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return nil, err
	}
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	s := h.socket(uint16(port))
	if table[s.local.Port()] != nil {
		return nil, opError("listen", s.local, syscall.EADDRINUSE)
	}
	table[s.local.Port()] = wrap(s)
	return table[s.local.Port()], nil
}

// Listen is like net.Listen for TCP. Only the port of addr is used.
func (h *Host) Listen(_, addr string) (net.Listener, error) {
	l, err := bind(h, h.listeners, addr, func(s socket) *listener { return &listener{socket: s} })
	if err != nil {
		return nil, err
	}
	return l, nil
}

// ListenPacket is like net.ListenPacket for UDP. Only the port of addr is used.
func (h *Host) ListenPacket(_, addr string) (net.PacketConn, error) {
	p, err := bind(h, h.packets, addr, func(s socket) *packetConn { return &packetConn{socket: s} })
	if err != nil {
		return nil, err
	}
	return p, nil
}

// Dial is like net.Dialer.DialContext for TCP.
func (h *Host) Dial(ctx context.Context, _, addr string) (net.Conn, error) {
	at, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, opError("dial", at, &net.DNSError{Err: "no such host", Name: addr, IsNotFound: true})
	}
	n := h.net
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { n.change(func() {}) })()
	n.mu.Lock()
	defer n.mu.Unlock()
	to := n.hosts[at.Addr()]
	for ctx.Err() == nil && !h.crashed && !(n.passes(h, to) && n.passes(to, h)) {
		n.healed.Wait()
	}
	switch {
	case ctx.Err() != nil:
		return nil, opError("dial", at, ctx.Err())
	case h.crashed:
		return nil, opError("dial", at, syscall.ENETDOWN)
	case to == nil || to.listeners[at.Port()] == nil:
		return nil, opError("dial", at, syscall.ECONNREFUSED)
	}
	near, far := &conn{socket: h.socket(0)}, &conn{socket: to.socket(at.Port())}
	h.sent += 3 * tcpHeaders // the handshake
	near.peer, far.peer = far, near
	h.conns[near], to.conns[far] = true, true
	l := to.listeners[at.Port()]
	l.backlog = append(l.backlog, far)
	l.changed.Broadcast()
	return near, nil
}
