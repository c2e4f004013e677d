package peer

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Transport manages a node's peer connections. Its methods are safe for concurrent use.
type Transport struct {
	timeouts Timeouts // of calls

	cfg            Config
	ln             net.Listener
	ctx            context.Context // cancelled by Close
	cancel         context.CancelFunc
	wg             sync.WaitGroup // tracks all goroutines
	handshakeSlots chan struct{}  // semaphore for inbound handshakes
	aux            chan struct{}  // semaphore for inbound snapshot and bootstrap connections
	refusals       refusalLog
	epoch          time.Time // base time for ping tokens
	processID      uint64
	progress       progress // of all connections

	// peers is copy-on-write. Readers take no lock; writers hold mu.
	peers atomic.Pointer[map[uint64]*remote]

	mu struct {
		sync.Mutex
		self    Identity
		handler Handler
		form    func([]byte) []byte
		conns   map[net.Conn]struct{} // every open connection, closed by Close
		started bool
		closed  bool
	}
}

// Listen binds the address. Connections are not accepted until Start.
func Listen(cfg Config) (*Transport, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	ln := cfg.Listener
	if ln == nil {
		var err error
		if ln, err = net.Listen("tcp", cfg.Addr); err != nil {
			return nil, fmt.Errorf("peer: listen: %w", err)
		}
	}
	t := &Transport{cfg: cfg, ln: ln, handshakeSlots: make(chan struct{}, MaxHandshakes), aux: make(chan struct{}, MaxAuxConns), epoch: time.Now()}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	t.peers.Store(&map[uint64]*remote{})
	t.processID = rand.Uint64() | 1
	t.mu.self = cfg.Self
	t.mu.conns = make(map[net.Conn]struct{})
	return t, nil
}

// Addr returns the bound address.
func (t *Transport) Addr() net.Addr { return t.ln.Addr() }

// SetRaftID changes the local raft ID. Call it before Start and SetCluster.
func (t *Transport) SetRaftID(id uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cfg.Self.RaftID, t.mu.self.RaftID = id, id
}

// SetForm sets the handler for bootstrap requests. Without one, such requests get no response.
func (t *Transport) SetForm(answer func(req []byte) []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.form = answer
}

// SetHandler sets the handler. Call it once, before SetCluster.
func (t *Transport) SetHandler(h Handler) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.handler = h
}

// SetCluster sets the cluster ID and starts accepting and dialling peers. Call it once the handler
// is ready, even if Config.Self already has the ID.
func (t *Transport) SetCluster(id [16]byte) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case id == [16]byte{}:
		return errors.New("peer: set cluster: ID is zero")
	case t.mu.self.ClusterID != id && t.mu.self.ClusterID != [16]byte{}:
		return fmt.Errorf("peer: set cluster: already part of %x, not %x", t.mu.self.ClusterID, id)
	case t.mu.handler == nil:
		return errors.New("peer: set cluster: no handler")
	case t.mu.closed:
		return ErrClosed
	}
	t.mu.self.ClusterID = id
	for _, r := range *t.peers.Load() {
		t.dialLocked(r)
	}
	return nil
}

// Start begins accepting connections.
func (t *Transport) Start() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.started || t.mu.closed {
		return
	}
	t.mu.started = true
	t.wg.Go(t.accept)
}

// self returns the current identity and handler, and whether peer connections are accepted.
func (t *Transport) self() (Identity, Handler, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mu.self, t.mu.handler, t.mu.handler != nil && t.mu.self.ClusterID != [16]byte{} && !t.mu.closed
}

// SetPeer adds or updates a peer. If the peer is down, it is redialled immediately.
func (t *Transport) SetPeer(id uint64, nodeID, addr string) {
	t.setPeer(fromRegistry, id, nodeID, addr)
}

// HintPeer is like SetPeer for an address learned from gossip. If that address differs from the one given to
// SetPeer, the dialer alternates between the two.
func (t *Transport) HintPeer(id uint64, nodeID, addr string) { t.setPeer(fromGossip, id, nodeID, addr) }

func (t *Transport) setPeer(from source, id uint64, nodeID, addr string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.closed || id == 0 || id == t.mu.self.RaftID {
		return
	}
	r := t.remoteLocked(id)
	r.configure(from, nodeID, addr)
	if t.mu.handler != nil && t.mu.self.ClusterID != [16]byte{} {
		t.dialLocked(r)
	}
	select {
	case r.kick <- struct{}{}:
	default:
	}
}

// RemovePeer removes a peer and closes its connection.
func (t *Transport) RemovePeer(id uint64) {
	t.mu.Lock()
	r := (*t.peers.Load())[id]
	if r != nil {
		next := maps.Clone(*t.peers.Load())
		delete(next, id)
		t.peers.Store(&next)
	}
	t.mu.Unlock()
	if r == nil {
		return
	}
	r.cancel() // stops the dialer and aborts a concurrent install
	if c := r.conn.Load(); c != nil {
		c.closeWith(errRemoved)
	}
}

// remoteLocked returns the peer, creating it if needed. The caller must hold mu.
func (t *Transport) remoteLocked(id uint64) *remote {
	old := *t.peers.Load()
	if r := old[id]; r != nil {
		return r
	}
	r := newRemote(t.ctx, id)
	next := maps.Clone(old)
	next[id] = r
	t.peers.Store(&next)
	return r
}

// dialLocked starts the identity queries to r, and its dialer if this node has the smaller raft ID.
// The caller must hold mu.
func (t *Transport) dialLocked(r *remote) {
	if t.cfg.OnDuplicate != nil {
		r.watched.Do(func() { t.wg.Go(func() { t.watchIdentity(r) }) })
	}
	if r.id < t.mu.self.RaftID || !r.startDialing() {
		return
	}
	h := t.mu.handler
	t.wg.Go(func() { t.dial(r, h) })
}

// conn returns a peer and its established connection. Either may be nil.
func (t *Transport) conn(id uint64) (*remote, *conn) {
	r := (*t.peers.Load())[id]
	if r == nil {
		return nil, nil
	}
	return r, r.conn.Load()
}

// Send queues a raft message. It never blocks; the message is dropped when the
// peer is down or its queue is full.
func (t *Transport) Send(to uint64, shard uint32, msg []byte) { t.queue(laneRaft, to, shard, msg) }

// Queue is like Send, but holds the message until Flush or the next send to that peer.
func (t *Transport) Queue(to uint64, shard uint32, msg []byte) { t.queue(laneHeld, to, shard, msg) }

// QueueUrgent is like Queue, but the message overtakes those that wait for a slow link.
func (t *Transport) QueueUrgent(to uint64, shard uint32, msg []byte) {
	t.queue(laneUrgentHeld, to, shard, msg)
}

func (t *Transport) queue(l lane, to uint64, shard uint32, msg []byte) {
	r, c := t.conn(to)
	if c == nil {
		return
	}
	if len(msg) > t.cfg.MaxFrameBytes {
		r.dropped.Add(1)
		if t.refusals.allow("too large", 0) {
			t.cfg.Logger.Error("dropped a raft message that exceeds the frame size limit", "layer", layer, "bytes", len(msg), "limit_bytes", t.cfg.MaxFrameBytes)
		}
		return
	}
	f := frame{typ: typeRaft, shard: shard, body: msg}
	if _, err := c.out.put(l, &f, c.compressAbove); err != nil {
		r.dropped.Add(1)
	}
}

// Flush sends the messages held by Queue. Batching them takes one write and wakes the receiver
// once.
func (t *Transport) Flush() {
	for _, r := range *t.peers.Load() {
		if c := r.conn.Load(); c != nil {
			c.out.flush()
		}
	}
}

// Notify queues a one-way notification. A nil error does not guarantee delivery. ErrPeerDown,
// ErrOverloaded and ErrTooLarge mean that it was not delivered.
func (t *Transport) Notify(to uint64, kind uint8, body []byte) error {
	_, c := t.conn(to)
	if c == nil {
		return ErrPeerDown
	}
	if len(body) > t.cfg.MaxFrameBytes {
		return ErrTooLarge
	}
	f := frame{typ: typeNotify, kind: kind, body: body}
	_, err := c.out.put(laneCall, &f, c.compressAbove)
	return err
}

// Up reports whether a connection to the peer is established.
func (t *Transport) Up(id uint64) bool {
	_, c := t.conn(id)
	return c != nil
}

// Received returns the number of bytes received on the current connection to a peer. An increase
// shows that the peer is alive.
func (t *Transport) Received(id uint64) uint64 {
	if _, c := t.conn(id); c != nil {
		return c.nc.received.Load()
	}
	return 0
}

// Peers returns the status of all known peers, sorted by raft ID.
func (t *Transport) Peers() []PeerStatus {
	all := *t.peers.Load()
	out := make([]PeerStatus, 0, len(all))
	for _, id := range slices.Sorted(maps.Keys(all)) {
		out = append(out, all[id].status())
	}
	return out
}

// track registers a connection to be closed by Close. It returns false if the transport is already
// closed.
func (t *Transport) track(nc net.Conn) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.closed {
		_ = nc.Close()
		return false
	}
	t.mu.conns[nc] = struct{}{}
	return true
}

func (t *Transport) untrack(nc net.Conn) {
	_ = nc.Close()
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.mu.conns, nc)
}

// Close closes the listener and all connections, cancels running requests and waits for all
// goroutines.
func (t *Transport) Close() error {
	t.mu.Lock()
	if t.mu.closed {
		t.mu.Unlock()
		t.wg.Wait()
		return nil
	}
	t.mu.closed = true
	open := slices.Collect(maps.Keys(t.mu.conns))
	t.mu.Unlock()
	t.cancel()
	err := t.ln.Close()
	for _, nc := range open {
		_ = nc.Close()
	}
	t.wg.Wait()
	if err != nil {
		return fmt.Errorf("peer: close: %w", err)
	}
	return nil
}
