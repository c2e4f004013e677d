package peer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"time"

	"github.com/quorate/quorate/node/internal/cluster/timing"
	"github.com/quorate/quorate/node/internal/testhook"
)

// Fixed limits.
const (
	// MaxInflightRequests limits concurrent requests from one peer. Further requests get
	// ErrOverloaded. At 8 KiB per goroutine, the limit amounts to 32 MiB.
	MaxInflightRequests = 4096
	// MaxNameBytes limits the cluster name, node ID and rejection text in a handshake. Lengths are
	// encoded in one byte.
	MaxNameBytes = 255
	// MaxAuxConns limits concurrent inbound snapshot and bootstrap connections.
	MaxAuxConns = 64
	// MaxHandshakes limits concurrent inbound handshakes.
	MaxHandshakes = 128
	// SnapshotChunkBytes is the size of one chunk of a snapshot stream.
	SnapshotChunkBytes = 256 << 10
	// MaxFormBytes limits a bootstrap request or response. It fits 64 voters of 1 KiB each.
	MaxFormBytes = 64 << 10

	// HandshakeTimeout limits the duration of a handshake on a LAN.
	HandshakeTimeout = 5 * time.Second
	// StallTimeout aborts a snapshot stream that makes no progress.
	StallTimeout = 30 * time.Second
)

// Identity identifies this node to its peers.
type Identity struct {
	Cluster     string
	ClusterID   [16]byte // zero until bootstrapped; see SetCluster
	RaftID      uint64
	NodeID      string
	Incarnation uint64 // increases with each start; 0 disables the check
}

// Config configures a Transport. Zero values select the defaults.
type Config struct {
	Listener net.Listener  // owned by the Transport; overrides Addr
	Addr     string        // host:port to listen on
	Dial     testhook.Dial // tests only

	Self   Identity
	Logger *slog.Logger // default slog.Default()

	// Admit is called on every inbound and outbound peer handshake. It returns an error unless the
	// raft ID and node ID belong to a member. If nil, all peers are admitted.
	Admit func(raftID uint64, nodeID string) error

	// OnDuplicate is called when the named peer serves another process, at addr, under this node's identity. This
	// process must then stop. If nil, the process with the highest incarnation wins; see duplicate.go.
	OnDuplicate func(peer, addr string)

	// Guard authenticates peers. If nil, the identity they claim is trusted.
	Guard Guard

	MaxFrameBytes int // uncompressed payload limit, enforced by sender and receiver. Default 16 MiB
	MaxQueueBytes int // send queue limit per peer. Default 64 MiB; calls and notifications may use half
	CompressAbove int // compress payloads above this size. 0: 4 KiB, except on loopback; < 0: never

	// Timing is offered to peers, and scales the defaults below, which are given for a LAN.
	Timing timing.Timing

	PingInterval time.Duration // ping after this long without traffic. Default 1 s
	DeadAfter    time.Duration // close a connection after this long without traffic. Default 3 s
	// UntilBeat returns the time until the process's next periodic wake-up, so that pings can be
	// aligned with it. It may be nil.
	UntilBeat   func(raftID uint64) time.Duration
	DialTimeout time.Duration // default 2 s
	RedialMin   time.Duration // first wait after a failed dial. Default 20 ms, doubling with jitter
	RedialMax   time.Duration // default 1 s
}

const defaultCompressAbove = 4 << 10

func (c Config) withDefaults() Config {
	def := func(d *time.Duration, v time.Duration) {
		if *d == 0 {
			*d = v
		}
	}
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	if c.MaxFrameBytes == 0 {
		c.MaxFrameBytes = 16 << 20
	}
	if c.MaxQueueBytes == 0 {
		c.MaxQueueBytes = 64 << 20
	}
	if c.Admit == nil {
		c.Admit = func(uint64, string) error { return nil }
	}
	c.Timing = c.Timing.WithDefaults()
	def(&c.PingInterval, c.Timing.PeerTimeout()/3)
	def(&c.DeadAfter, c.Timing.PeerTimeout())
	def(&c.DialTimeout, c.Timing.RoundTrip(2*time.Second))
	def(&c.RedialMin, 20*time.Millisecond)
	def(&c.RedialMax, c.Timing.RoundTrip(time.Second))
	return c
}

// measureInterval is the interval between pings on a connection that has other traffic.
func (c *Config) measureInterval() time.Duration {
	return max(c.PingInterval, c.Timing.Periodic(time.Second))
}

// handshakeDeadline returns the deadline of a handshake or a similar exchange that starts now.
func (c *Config) handshakeDeadline() time.Time {
	return time.Now().Add(c.Timing.RoundTrip(HandshakeTimeout))
}

func (c Config) validate() error {
	var errs []error
	bad := func(cond bool, format string, args ...any) {
		if cond {
			errs = append(errs, fmt.Errorf("peer: config: "+format, args...))
		}
	}
	bad(c.Listener == nil && c.Addr == "", "Listener or Addr is required")
	bad(c.Self.RaftID == 0, "raft ID must not be 0")
	bad(c.Self.NodeID == "" || len(c.Self.NodeID) > MaxNameBytes, "node ID is %d bytes, want 1 to %d", len(c.Self.NodeID), MaxNameBytes)
	bad(c.Self.Cluster == "" || len(c.Self.Cluster) > MaxNameBytes, "cluster name is %d bytes, want 1 to %d", len(c.Self.Cluster), MaxNameBytes)
	bad(c.MaxFrameBytes < SnapshotChunkBytes || c.MaxFrameBytes > 1<<30, "MaxFrameBytes %d out of [256 KiB, 1 GiB]", c.MaxFrameBytes)
	bad(c.MaxQueueBytes < 2*c.MaxFrameBytes, "MaxQueueBytes %d is less than two frames", c.MaxQueueBytes)
	bad(c.DeadAfter <= c.PingInterval, "DeadAfter %v must exceed PingInterval %v", c.DeadAfter, c.PingInterval)
	return errors.Join(errs...)
}

// Guard encrypts connections between nodes and authenticates the remote node.
type Guard interface {
	Wrap(nc net.Conn, dialled bool) net.Conn
	// Peer returns the authenticated node ID of the remote end. It is called after the first read.
	Peer(nc net.Conn) (nodeID string, err error)
}

// Handler processes messages from peers. It owns the byte slices passed to it. Raft, Notify, PeerUp
// and PeerDown run on the connection's reader goroutine and must not block. Request and Snapshot
// run in their own goroutines.
type Handler interface {
	Raft(from uint64, shard uint32, msg []byte)
	Notify(from uint64, kind uint8, body []byte)
	// Request may block. ctx is cancelled when the caller cancels, its deadline passes or the
	// connection breaks. A *RemoteError, ErrOverloaded or ErrCallLost reaches the caller unchanged.
	// A context error becomes ErrCallLost, and any other error becomes CodeInternal.
	Request(ctx context.Context, from uint64, method uint8, body []byte) ([]byte, error)
	// Snapshot consumes a snapshot stream. r returns io.EOF only after the whole stream has been
	// verified. The returned error is reported to the sender.
	Snapshot(from uint64, r io.Reader) error
	PeerUp(id uint64)
	PeerDown(id uint64)
}

// Server is an optional Handler extension that serves some requests without a goroutine.
type Server interface {
	// Serve runs on the connection's reader goroutine and must not block. If it returns true, it
	// must call answer exactly once, from any goroutine, with the values Request would return. Such
	// requests have no concurrency limit, timeout or cancellation. If it returns false, Request is
	// called instead. The request is valid only until answer is called, and answer copies the response.
	Serve(from uint64, method uint8, body []byte, answer func(body []byte, err error)) bool
}

// PeerStatus is the local view of one peer.
type PeerStatus struct {
	RaftID        uint64
	NodeID        string
	Addr          string // configured address, or the connection's remote address
	Up            bool
	Since         time.Time     // when Up last changed
	RTT           time.Duration // minimum round-trip time of the recent pings; 0 if none
	Timing        timing.Timing // the network settings of a connected peer
	QueuedBytes   int
	SentBytes     uint64
	ReceivedBytes uint64
	Dropped       uint64 // raft messages dropped because the queue was full
	LastRefusal   string // cleared by the next successful connection
	LastError     string
}
