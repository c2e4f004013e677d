package memnet

import (
	"net"
	"net/netip"
	"os"
	"sync"
	"time"
)

// Network connects hosts. Its methods are safe for concurrent use.
type Network struct {
	mu        sync.Mutex // guards the network, its hosts and all their sockets
	healed    sync.Cond  // wakes dials that wait for a link
	latency   time.Duration
	last      netip.Addr
	hosts     map[netip.Addr]*Host
	cut       map[link]bool
	unplugged map[*Host]bool
	pending   map[*conn]bool // receivers with segments in flight
}

type link struct{ from, to *Host }

// New returns an empty network without latency.
func New() *Network {
	n := &Network{last: netip.AddrFrom4([4]byte{127, 77, 0, 0}), hosts: map[netip.Addr]*Host{},
		cut: map[link]bool{}, unplugged: map[*Host]bool{}, pending: map[*conn]bool{}}
	n.healed.L = &n.mu
	return n
}

// NewHost adds a host. Its address is in the loopback range, so that code which
// dials it on the real network by mistake does not leave the machine.
func (n *Network) NewHost() *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.last = n.last.Next()
	h := &Host{net: n, ip: n.last, listeners: map[uint16]*listener{}, packets: map[uint16]*packetConn{}, conns: map[*conn]bool{}}
	n.hosts[h.ip] = h
	return h
}

// SetLatency sets the one-way delay of bytes that are written from now on.
func (n *Network) SetLatency(d time.Duration) { n.change(func() { n.latency = d }) }

// Cut silently stops traffic in one direction.
func (n *Network) Cut(from, to *Host) { n.change(func() { n.cut[link{from, to}] = true }) }

// Uncut undoes one Cut.
func (n *Network) Uncut(from, to *Host) { n.change(func() { delete(n.cut, link{from, to}) }) }

// Heal restores all links.
func (n *Network) Heal() {
	n.change(func() {
		clear(n.cut)
		clear(n.unplugged)
	})
}

// Close crashes all hosts.
func (n *Network) Close() {
	n.change(func() {
		for _, h := range n.hosts {
			h.crash()
		}
	})
	n.Heal()
}

// change runs f under the lock and then delivers everything that f unblocked.
func (n *Network) change(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
	for c := range n.pending {
		c.deliver()
	}
	n.healed.Broadcast()
}

func (n *Network) passes(from, to *Host) bool {
	return from == to || !n.cut[link{from, to}] && !n.unplugged[from] && !n.unplugged[to]
}

// socket is the state that all kinds of sockets share.
type socket struct {
	host                        *Host
	local                       netip.AddrPort
	changed                     *sync.Cond
	closed                      bool
	readDeadline, writeDeadline time.Time
}

func (s *socket) update(f func()) error {
	s.changed.L.Lock()
	defer s.changed.L.Unlock()
	f()
	s.changed.Broadcast()
	return nil
}

func (s *socket) SetDeadline(t time.Time) error {
	return s.update(func() { s.readDeadline, s.writeDeadline = t, t })
}

func (s *socket) SetReadDeadline(t time.Time) error { return s.update(func() { s.readDeadline = t }) }

func (s *socket) SetWriteDeadline(t time.Time) error { return s.update(func() { s.writeDeadline = t }) }

// check fails if the socket is closed or the deadline has passed.
func (s *socket) check(op string, deadline time.Time) error {
	if s.closed {
		return opError(op, s.local, net.ErrClosed)
	}
	if !deadline.IsZero() && !time.Now().Before(deadline) {
		return opError(op, s.local, os.ErrDeadlineExceeded)
	}
	return nil
}

// await blocks until ready returns true. The caller holds the lock.
func (s *socket) await(op string, ready func() bool) error {
	for {
		if err := s.check(op, s.readDeadline); err != nil || ready() {
			return err
		}
		if s.readDeadline.IsZero() {
			s.changed.Wait()
			continue
		}
		timer := time.AfterFunc(time.Until(s.readDeadline), func() { _ = s.update(func() {}) })
		s.changed.Wait()
		timer.Stop()
	}
}

func opError(op string, at netip.AddrPort, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Addr: net.TCPAddrFromAddrPort(at), Err: err}
}
