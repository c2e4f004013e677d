package peer

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// remote holds the state of one peer, whether or not it is connected.
type remote struct {
	id      uint64
	conn    atomic.Pointer[conn] // nil while down; set by install, cleared by serve
	dropped atomic.Uint64
	kick    chan struct{}   // capacity 1: redial now
	ctx     context.Context // cancelled by RemovePeer or Close
	cancel  context.CancelFunc

	installing sync.Mutex // serializes connection replacement
	watched    sync.Once  // starts watchIdentity

	mu struct {
		sync.Mutex
		nodeID, addr          string    // addr is the element of addrs to dial next
		addrs                 [2]string // indexed by source
		dialing               bool
		incarnation           uint64         // highest incarnation seen from this peer
		incarnationSince      time.Time      // when that incarnation first connected
		process               process        // the last connected process, as of its offer
		processes             []knownProcess // oldest first
		since                 time.Time
		sent, received        uint64 // totals of closed connections
		lastRefusal, lastFail string
	}
}

func newRemote(ctx context.Context, id uint64) *remote {
	r := &remote{id: id, kick: make(chan struct{}, 1)}
	r.ctx, r.cancel = context.WithCancel(ctx)
	r.mu.since = time.Now()
	return r
}

// source says whether a peer's address came from the member registry or from gossip. Either can be outdated:
// the registry cannot change without a quorum, and gossip is slow to forget a previous address.
type source int

const (
	fromRegistry source = iota
	fromGossip
)

func (r *remote) configure(from source, nodeID, addr string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if nodeID != "" {
		r.mu.nodeID = nodeID
	}
	if addr != "" {
		r.mu.addr, r.mu.addrs[from] = addr, addr
	}
}

// startDialing returns true only for the first caller, which must start the dialer.
func (r *remote) startDialing() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.dialing {
		return false
	}
	r.mu.dialing = true
	return true
}

func (r *remote) address() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.addr
}

func (r *remote) name() (nodeID string, incarnation uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.nodeID, r.mu.incarnation
}

// recordFailure records why dialling addr failed, and switches to the peer's other address.
func (r *remote) recordFailure(addr string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, other := range r.mu.addrs {
		if r.mu.addr == addr && other != "" {
			r.mu.addr = other
		}
	}
	var ref *RefusedError
	if errors.As(err, &ref) {
		r.mu.lastRefusal = ref.Error()
	} else {
		r.mu.lastFail = err.Error()
	}
}

// recordConnected records an established connection.
func (r *remote) recordConnected(h *hello) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.nodeID = h.nodeID
	r.mu.process = process{}
	if h.incarnation == 0 || h.incarnation > r.mu.incarnation {
		r.mu.incarnationSince = time.Now()
	}
	r.mu.incarnation = max(r.mu.incarnation, h.incarnation)
	r.mu.since = time.Now()
	r.mu.lastRefusal, r.mu.lastFail = "", ""
}

// recordDisconnected records that c closed, and the reason.
func (r *remote) recordDisconnected(c *conn, why error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.since = time.Now()
	r.mu.sent += c.sent.Load()
	r.mu.received += c.nc.received.Load()
	r.mu.lastFail = why.Error()
}

func (r *remote) status() PeerStatus {
	c := r.conn.Load()
	r.mu.Lock()
	defer r.mu.Unlock()
	s := PeerStatus{RaftID: r.id, NodeID: r.mu.nodeID, Addr: r.mu.addr, Since: r.mu.since, Dropped: r.dropped.Load(),
		SentBytes: r.mu.sent, ReceivedBytes: r.mu.received, LastRefusal: r.mu.lastRefusal, LastError: r.mu.lastFail}
	if c != nil {
		s.Up, s.Timing, s.QueuedBytes = true, c.peerTiming(), c.out.size()
		s.RTT, _ = c.trips.least()
		s.SentBytes += c.sent.Load()
		s.ReceivedBytes += c.nc.received.Load()
		if s.Addr == "" {
			s.Addr = c.nc.RemoteAddr().String()
		}
	}
	return s
}

// Uptime returns a lower bound on the age of a peer's process: the time since that process first connected. It
// returns 0 for a peer that has never connected.
func (t *Transport) Uptime(id uint64) time.Duration {
	r, _ := t.conn(id)
	if r == nil {
		return 0
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.incarnationSince.IsZero() {
		return 0
	}
	return time.Since(r.mu.incarnationSince)
}
