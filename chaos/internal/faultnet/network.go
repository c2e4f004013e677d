package faultnet

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"
)

// Any matches every host in [Network.Cut].
const Any = "*"

const bufferBytes = 64 << 10 // holds the largest datagram

// Network is a set of proxies. A cut between two hosts applies to all the proxies.
type Network struct {
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
	pids   func() map[int]string
	owners socketOwners

	mu       sync.Mutex // guards the fields below
	cuts     map[*cut]struct{}
	dialed   map[string]string // host name by local address, until the proxy accepts the connection
	senders  map[string]string // host name by UDP source address
	proxied  map[string]bool
	links    map[direction]*link
	breakers map[string]func(size int) bool // by the receiving host
}

type cut struct {
	from, to string
	healed   chan struct{}
}

// New returns an empty network. The function pids maps child process IDs to host names. The network uses it
// to find the source of connections that were not made by [Network.Dial].
func New(pids func() map[int]string) *Network {
	n := &Network{pids: pids, cuts: map[*cut]struct{}{}, dialed: map[string]string{}, senders: map[string]string{},
		proxied: map[string]bool{}, links: map[direction]*link{}, breakers: map[string]func(int) bool{}}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	return n
}

// Close closes all proxies and connections and waits for their goroutines.
func (n *Network) Close() {
	n.cancel()
	n.wg.Wait()
}

// Cut blocks traffic in one direction until heal is called. Cuts may overlap.
func (n *Network) Cut(from, to string) (heal func()) {
	c := &cut{from, to, make(chan struct{})}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cuts[c] = struct{}{}
	return sync.OnceFunc(func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.cuts, c)
		close(c.healed)
	})
}

// blocking returns a cut that blocks traffic in the given direction, or nil if there is none.
func (n *Network) blocking(from, to string) *cut {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.cuts {
		if from != to && (c.from == from || c.from == Any) && (c.to == to || c.to == Any) {
			return c
		}
	}
	return nil
}

func (n *Network) awaitOpen(from, to string) {
	for c := n.blocking(from, to); c != nil; c = n.blocking(from, to) {
		select {
		case <-c.healed:
		case <-n.ctx.Done():
			return
		}
	}
}

// Dial connects to a proxy. The network treats the connection as coming from the named host.
func (n *Network) Dial(ctx context.Context, from, addr string) (net.Conn, error) {
	// Hold the lock so that the proxy cannot look up the connection before it is registered. This cannot
	// deadlock, because a loopback connect does not wait for the accept.
	n.mu.Lock()
	defer n.mu.Unlock()
	c, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err == nil {
		n.dialed[c.LocalAddr().String()] = from
	}
	return c, err
}

// source returns the host that opened an accepted connection, or "".
func (n *Network) source(c net.Conn) string {
	addr := c.RemoteAddr().String()
	n.mu.Lock()
	host, ok := n.dialed[addr]
	delete(n.dialed, addr)
	n.mu.Unlock()
	if ok {
		return host
	}
	return n.owners.of(c, n.pids)
}

// Proxy listens on the address front and forwards TCP and UDP to back, which is the host's real address.
func (n *Network) Proxy(host, front, back string) error {
	to, err := netip.ParseAddrPort(back)
	if err != nil {
		return fmt.Errorf("proxy for %s: %w", host, err)
	}
	l, err := net.Listen("tcp", front)
	if err != nil {
		return fmt.Errorf("proxy for %s: %w", host, err)
	}
	packets, err := net.ListenPacket("udp", front)
	if err != nil {
		l.Close()
		return fmt.Errorf("proxy for %s: %w", host, err)
	}
	n.mu.Lock()
	n.senders[back], n.proxied[host] = host, true
	n.mu.Unlock()
	context.AfterFunc(n.ctx, func() { packets.Close() })
	n.wg.Go(func() { n.forwardPackets(packets, host, net.UDPAddrFromAddrPort(to)) })
	n.accept(l, func(c net.Conn) { n.forward(c, n.source(c), host, back) })
	return nil
}

// Uplink returns the address of a TCP proxy to a host, whose real address is back. All its connections count as
// coming from one other host.
func (n *Network) Uplink(from, host, back string) (front string, _ error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", fmt.Errorf("uplink of %s: %w", from, err)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.proxied[from] = true
	n.proxied[host] = true
	n.accept(l, func(c net.Conn) { n.forward(c, from, host, back) })
	return l.Addr().String(), nil
}

// accept serves a listener's connections until the network is closed.
func (n *Network) accept(l net.Listener, serve func(net.Conn)) {
	context.AfterFunc(n.ctx, func() { l.Close() })
	n.wg.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			n.wg.Go(func() { serve(c) })
		}
	})
}

// forwardPackets forwards datagrams in one direction only, because gossip sends replies to advertised addresses.
func (n *Network) forwardPackets(c net.PacketConn, host string, back net.Addr) {
	buf := make([]byte, bufferBytes)
	for {
		size, addr, err := c.ReadFrom(buf)
		if err != nil {
			return
		}
		n.mu.Lock()
		from := n.senders[addr.String()]
		n.mu.Unlock()
		if from != host && n.blocking(from, host) == nil {
			_, _ = c.WriteTo(buf[:size], back) // datagrams may be lost
		}
	}
}

func (n *Network) forward(in net.Conn, from, host, back string) {
	defer in.Close()
	n.awaitOpen(from, host) // a handshake needs both directions
	n.awaitOpen(host, from)
	out, err := new(net.Dialer).DialContext(n.ctx, "tcp", back)
	if err != nil {
		return
	}
	defer context.AfterFunc(n.ctx, func() {
		in.Close()
		out.Close()
	})()
	var wg sync.WaitGroup
	wg.Go(func() { n.pump(out, in, from, host) })
	n.pump(in, out, host, from)
	wg.Wait()
}

// pump copies data from src to dst. When src ends, it closes dst as soon as no cut blocks the direction.
func (n *Network) pump(dst, src net.Conn, from, to string) {
	defer dst.Close()
	buf := make([]byte, bufferBytes)
	for {
		size, err := src.Read(buf)
		n.awaitOpen(from, to)
		if n.breaks(to, size) {
			return
		}
		n.send(dst, buf[:size], from, to)
		if err != nil {
			return
		}
	}
}

// Break calls drop with the size of each chunk of TCP data for a host, until heal is called. If drop returns true, the
// chunk is lost and its connection is closed. Calls of drop do not overlap.
func (n *Network) Break(host string, drop func(size int) bool) (heal func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.breakers[host] = drop
	return sync.OnceFunc(func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.breakers, host)
	})
}

func (n *Network) breaks(to string, size int) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	drop := n.breakers[to]
	return drop != nil && size > 0 && drop(size)
}

// segmentBytes is the unit in which the connections of a throttled link take turns.
const segmentBytes = 1400

// link is one direction of a throttled host's link.
type link struct {
	bytesPerSecond int
	free           time.Time // when the link has sent everything that it accepted; guarded by Network.mu
}

type direction struct {
	host    string
	inbound bool
}

// Throttle limits the bandwidth between a host and the other proxied hosts until heal is called. The limit applies
// to each direction, and the host's connections share it. Datagrams are not limited.
func (n *Network) Throttle(host string, bytesPerSecond int) (heal func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	in, out := direction{host, true}, direction{host, false}
	n.links[in], n.links[out] = &link{bytesPerSecond: bytesPerSecond}, &link{bytesPerSecond: bytesPerSecond}
	return sync.OnceFunc(func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.links, in)
		delete(n.links, out)
	})
}

// reserve returns how many of size bytes may be sent next, and when.
func (n *Network) reserve(from, to string, size int) (int, time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := cmp.Or(n.links[direction{from, false}], n.links[direction{to, true}])
	if l == nil || !n.proxied[from] || !n.proxied[to] {
		return size, time.Time{}
	}
	size = min(size, segmentBytes)
	if now := time.Now(); l.free.Before(now) {
		l.free = now
	}
	l.free = l.free.Add(time.Duration(size) * time.Second / time.Duration(l.bytesPerSecond))
	return size, l.free
}

// send writes b to dst at the pace of the link.
func (n *Network) send(dst net.Conn, b []byte, from, to string) {
	for len(b) > 0 && n.ctx.Err() == nil {
		size, at := n.reserve(from, to, len(b))
		if !at.IsZero() {
			time.Sleep(time.Until(at)) // the delay is the injected fault: the segment's transmission time
		}
		if _, err := dst.Write(b[:size]); err != nil {
			return // the pump in the other direction notices that dst is closed
		}
		b = b[size:]
	}
}
