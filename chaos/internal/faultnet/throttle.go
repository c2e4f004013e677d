package faultnet

import (
	"cmp"
	"net"
	"sync"
	"time"
)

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
