package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/gossip"
	"github.com/quorate/quorate/node/internal/cluster/bootstrap"
	"github.com/quorate/quorate/node/internal/cluster/peer"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/egress/proxy"
	"github.com/quorate/quorate/node/internal/files"
	"github.com/quorate/quorate/node/internal/inproc"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/server/streaming"
	"github.com/quorate/quorate/raftstore"
)

// Node is one Quorate peer. Once the cluster has formed, it is either a member or a gateway.
type Node struct {
	cfg          Config
	lock         io.Closer
	id           bootstrap.Identity
	advertised   atomic.Pointer[addresses] // advertised addresses
	bootstrapper *bootstrap.Bootstrapper
	peers        *peer.Transport
	requireToken atomic.Bool                   // whether the API requires a token
	socket       *http.Server                  // the admin socket
	gossip       atomic.Pointer[gossip.Gossip] // nil until gossip is open; its callbacks may run earlier
	server       *http.Server
	framedConns  streaming.FramedConns // framed connections, which the server does not track
	api          net.Listener          // nil with Config.NoListen
	inProcess    *inproc.Listener
	calls        proxy.Drain // proxied calls in progress
	drain        apiDrain    // other requests in progress

	failure    context.Context // done once the node cannot continue; see fail
	setFailure context.CancelCauseFunc

	serving      chan struct{} // closed once server is set
	callsDrained sync.Once
	applyOwner   func() // see Config.inheritOwner

	embedded          *embedded
	authMode          atomic.Pointer[string] // the authentication mode that the data directory records
	core              atomic.Pointer[core]   // nil while forming, and on a gateway
	gateway           atomic.Bool
	hasReplicas       atomic.Bool // see settled
	reseeded          logLimiter  // limits attempts to reach the seeds; see silentSeeds
	opened            time.Time
	moved             atomic.Int64           // time of the last address change, in Unix nanoseconds
	moving            sync.Mutex             // serializes address changes
	malformed         logLimiter             // limits warnings about malformed raft messages
	duplicateIDLog    logLimiter             // limits warnings about duplicate node IDs
	refusals          atomic.Int32           // rejections by seeds
	joinBlockedReason atomic.Pointer[string] // why this node is not a member yet
	changed           chan struct{}          // capacity 1; signalled when gossip's member list changes
	fatal             chan error             // capacity 1

	startup startup
	ctx     context.Context
	cancel  context.CancelFunc
	wg      sync.WaitGroup
	closed  sync.Once
	stopped atomic.Bool // Close has stopped the core and the API
}

// Open starts a node and returns once it is listening. The node forms or joins a cluster in the
// background. Open fails if the data directory is locked by another process, belongs to another
// node or cluster, or is damaged and has neither peers nor Config.SelfRescue.
func Open(cfg Config) (*Node, error) {
	applyOwner := cfg.inheritOwner()
	defer applyOwner()
	restored := cfg.restoreFiles()
	conflict := cfg.validateNoListen()
	cfg = cfg.withDefaults()
	if err := errors.Join(conflict, cfg.validate()); err != nil {
		cfg.closeListeners()
		return nil, startError(1, fmt.Errorf("configuration: %w", err))
	}
	n := &Node{cfg: cfg, opened: cfg.Now(), changed: make(chan struct{}, 1), fatal: make(chan error, 1),
		serving: make(chan struct{}), applyOwner: applyOwner}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.inProcess = inproc.Listen()
	n.failure, n.setFailure = context.WithCancelCause(context.Background())
	n.embedded = newEmbedded(n)
	if err := n.open(); err != nil {
		n.Close()
		cfg.closeListeners()
		return nil, err
	}
	for _, name := range restored {
		n.cfg.repair.RepairedInPlace(name + " was damaged or missing")
	}
	return n, nil
}

func (n *Node) open() (err error) {
	if n.lock, err = files.LockDir(files.FS{FS: n.cfg.FS}, n.cfg.DataDir); err != nil {
		return startError(1, err)
	}
	decision, err := n.cfg.decideSecurity() // again, now that the directory is locked
	if err != nil {
		return startError(2, err)
	}
	if n.id, err = n.cfg.openIdentity(); err != nil {
		return startError(1, err)
	}
	n.cfg.Logger = n.cfg.Logger.With("node", n.id.NodeID)
	if err = n.openRepairState(); err != nil {
		return startError(5, err)
	}
	if err = n.setupSecurity(decision); err != nil {
		return startError(2, err)
	}
	if err = n.listenAPI(); err != nil {
		return startError(2, err)
	}
	if n.peers, err = peer.Listen(n.peerConfig()); err != nil {
		return startError(2, fmt.Errorf("peer address: %w", err))
	}
	var here []netip.Addr
	var told addresses
	if !n.cfg.NoListen {
		here = gossip.HostIPs()
		told = n.cfg.advertisedAddrs(n.ctx, n.bound())
	}
	n.advertised.Store(&told)
	n.peers.SetHandler(n)
	if !n.id.ClusterID.IsZero() && (!n.id.Joined || n.wasMember()) {
		if err := n.openReplicas(); err != nil {
			return startError(5, err)
		}
	}
	n.bootstrapper, err = bootstrap.New(bootstrap.Config{FS: files.FS{FS: n.cfg.FS}, Dir: n.cfg.DataDir, Identity: n.id, PeerAddr: cmp.Or(told.peer, n.cfg.PeerAddr), Expect: n.cfg.BootstrapExpect,
		Shards: uint32(n.cfg.Shards) + 1, Candidates: n.candidates, Changed: n.changed, Silent: n.silentSeeds, Seeds: len(n.cfg.Join), Cautious: n.cfg.Rejoin, Call: n.peers.CallForm, Timing: n.cfg.timing(), Logger: n.cfg.Logger})
	if err != nil {
		return startError(5, err)
	}
	n.peers.SetForm(n.handleNonPeer)
	n.peers.Start()
	if n.cfg.NoListen {
		if err := n.checkAlone(); err != nil {
			return startError(2, err)
		}
	} else if err := n.openGossip(n.id); err != nil {
		return startError(3, fmt.Errorf("gossip address: %w", err))
	}
	n.loop(func() { n.followHost(here, told) })
	n.loop(func() { n.followName(dnsPollInterval, gossip.Lookup) })
	n.gossipChanged()
	if c := n.core.Load(); c != nil {
		c.start()
		if n.id.Joined {
			n.gateway.Store(true)
			n.starting(func(ctx context.Context) { n.joinLoop(ctx, n.id) })
		} else {
			c.registerAddrs(&n.advertised, Version())
		}
	} else {
		n.starting(n.form)
	}
	n.embedded.roster.open(n)
	n.serve()
	close(n.serving)
	return nil
}

func (n *Node) peerConfig() peer.Config {
	pc := peer.Config{Listener: n.cfg.PeerListener, Addr: n.cfg.PeerAddr, Dial: n.cfg.hooks.Dial, Logger: n.cfg.Logger, Admit: n.admit, Timing: n.cfg.timing(),
		UntilBeat: func(raftID uint64) time.Duration { return raftstore.UntilBeat(time.Now(), raftID) },
		Self:      peer.Identity{Cluster: n.id.Cluster, ClusterID: n.id.ClusterID, RaftID: n.id.RaftID, NodeID: n.id.NodeID, Incarnation: n.id.Incarnation}}
	pc.OnDuplicate = func(peer, addr string) { n.fail(problem.NodeIsDuplicate(n.id.NodeID, peer, addr)) }
	if n.cfg.ring != nil {
		pc.Guard = n.cfg.ring
	}
	n.cfg.peerBudget(&pc)
	if n.cfg.NoListen {
		pc.Listener = inproc.Listen() // nothing dials it
	}
	return pc
}

// openGossip starts gossip with the node's current addresses.
func (n *Node) openGossip(id bootstrap.Identity) error {
	var keys [][]byte
	var describe func() string
	if n.cfg.ring != nil {
		r := n.cfg.ring.Now()
		keys, describe = r.Gossip(), n.describeKeys
	}
	g, err := gossip.Open(gossip.Config{Keys: keys, DescribeKeys: describe, Profile: n.cfg.gossipProfile(), Cluster: n.cfg.Cluster, NodeID: id.NodeID, BindAddr: n.cfg.GossipAddr, AdvertiseAddr: n.advertised.Load().gossip,
		Listener: n.cfg.GossipListener, PacketConn: n.cfg.GossipPacketConn, Dial: n.cfg.hooks.Dial, Meta: n.meta(id),
		Seeds: n.cfg.Join, OnChange: n.gossipChanged, OnMoved: n.onDuplicateID, OnForeign: n.onForeignNode, OnRefused: n.refusedBySeed, OnPanic: n.gossipPanicked, Known: n.knownGossip, Logger: n.cfg.Logger})
	if err != nil {
		return err
	}
	told := *n.advertised.Load()
	told.gossip = g.Addr()
	n.advertised.Store(&told)
	n.gossip.Store(g)
	if n.cfg.ring != nil {
		n.cfg.ring.OnGossip(g.SetKeys)
	}
	return nil
}

// inheritOwner is like [files.InheritOwner] for the node's directories, but logs a failure.
func (c *Config) inheritOwner() func() {
	if !(files.FS{FS: c.FS}).IsOS() {
		return func() {}
	}
	apply := files.InheritOwner(c.DataDir, c.ArchiveDir)
	return func() {
		if err := apply(); err != nil && c.Logger != nil {
			c.Logger.Warn("some of the node's files still belong to root", "layer", "L1", "error", err)
		}
	}
}

// form bootstraps a new cluster or joins an existing one.
func (n *Node) form(ctx context.Context) {
	out, err := n.bootstrapper.Run(ctx)
	if err != nil {
		if ctx.Err() == nil {
			n.fail(fmt.Errorf("forming: %w", err))
		}
		return
	}
	id := n.bootstrapper.Identity()
	if out.Joined {
		n.gateway.Store(true)
		n.cfg.Logger.Info("joined an existing cluster as a gateway; requests are forwarded to its members", "layer", "L5", "cluster_id", id.ClusterID.String())
		n.setMeta(id)
		n.joinLoop(ctx, id)
		return
	}
	if err := n.join(id); err != nil {
		n.fail(err)
		return
	}
	c := n.core.Load()
	c.start()
	c.registerAddrs(&n.advertised, Version())
	n.setMeta(id)
	n.gossipChanged()
}

// join opens the replicas of a cluster this node is a member of.
func (n *Node) join(id bootstrap.Identity) error {
	c, err := newCore(n.cfg, id, n.peers, n, n.fail)
	if err != nil {
		return err
	}
	c.members.DrainClients = (&departure{node: n, core: c}).start
	c.agents.Dispatcher.IsEmbedded = n.embedded.isRunning
	c.members.NoListen = n.cfg.NoListen
	n.core.Store(c)
	return n.peers.SetCluster(id.ClusterID)
}

func (n *Node) setMeta(id bootstrap.Identity) {
	if n.cfg.NoListen {
		return
	}
	if err := n.gossip.Load().SetMeta(n.meta(id)); err != nil {
		n.cfg.Logger.Warn("failed to publish this node's addresses in gossip", "layer", "L3", "error", err)
	}
}

func (n *Node) meta(id bootstrap.Identity) gossip.Meta {
	return gossip.Meta{RaftID: id.RaftID, ClusterID: id.ClusterID, Gateway: id.Joined && !n.isMember(), PeerAddr: n.advertised.Load().peer, APIAddr: n.advertised.Load().api, Version: Version()}
}

// fail reports a fatal error, after which the process must exit.
func (n *Node) fail(err error) {
	n.noteReplaced(err)
	if n.failure.Err() != nil {
		_ = n.repairable(err) // the next start must know of a failed store
		return
	}
	err = n.repairable(err)
	n.setFailure(err)
	select {
	case n.fatal <- err:
		n.cfg.Logger.Error("this node is stopping: it cannot continue safely", "layer", "L5", "error", err)
	default:
	}
}

// alive returns an error once the node has failed.
func (n *Node) alive() error {
	if n.failure.Err() != nil {
		return problem.From(raftstore.ErrStopped)
	}
	return nil
}

// Fatal returns a channel that receives an error when the node cannot continue. The process must
// then exit, unless [NeedsRepair] is true.
func (n *Node) Fatal() <-chan error { return n.fatal }

// closeTimeout limits how long Close waits for the node to drain.
const closeTimeout = 5 * time.Second

// failedCloseTimeout limits all of Close after a fatal error, which may have left a goroutine stuck.
const failedCloseTimeout = 20 * time.Second

// Close drains and stops the node. It serves for up to 7 seconds while a load balancer that checks /readyz still sends
// requests. It then lets proxied calls finish for up to Config.CallDrain and other HTTP requests for up to 3 seconds,
// transfers leadership to other nodes, ends waits and streams with a retryable error, and flushes all data.
// It may be called at any time, also before the node is ready. Afterwards, [Node.Submit] and the like return node_closed.
// After a fatal error, it returns within 20 seconds. If it gives up, the directory stays locked until the process exits.
func (n *Node) Close() (err error) {
	n.closed.Do(func() {
		var result error
		done := make(chan struct{})
		go func() { // outlives Close only if it is stuck
			defer close(done)
			result = n.shutDown()
		}()
		select {
		case <-done:
		case <-n.failure.Done():
		}
		if within(done, failedCloseTimeout) {
			err = result
		} else {
			err = fmt.Errorf("the node did not stop within %v: %w", failedCloseTimeout, context.Cause(n.failure))
		}
	})
	return err
}

func (n *Node) shutDown() error {
	n.startup.stop() // n.core does not change after this
	n.leaveBalancer()
	errs := []error{n.embedded.close()}
	n.embedded.roster.close()
	n.callsDrained.Do(n.drainCalls)
	n.drainRequests()
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	if c := n.core.Load(); c != nil {
		err := c.stop(ctx)
		if err == nil && n.server != nil {
			n.cfg.repair.Closed(c.Store.Status())
		}
		errs = append(errs, err)
	}
	n.cancel()
	n.closeAPI(ctx)
	n.stopped.Store(true) // not earlier, because the API's clients need an error that lets them try another node
	if g := n.gossip.Load(); g != nil {
		_ = g.Leave(500 * time.Millisecond) // peers also detect the departure without it
		errs = append(errs, g.Close())
	}
	if n.peers != nil {
		errs = append(errs, n.peers.Close())
	}
	n.wg.Wait()
	if n.lock != nil {
		n.applyOwner()
		n.lock.Close()
	}
	if n.server != nil {
		n.cfg.Logger.Info("stopped", "layer", "L1")
	}
	return errors.Join(errs...)
}

// APIAddr returns the bound API address. All three addresses are empty with Config.NoListen.
func (n *Node) APIAddr() string {
	if n.cfg.NoListen {
		return ""
	}
	return n.api.Addr().String()
}

// PeerAddr returns the bound peer address.
func (n *Node) PeerAddr() string {
	if n.cfg.NoListen {
		return ""
	}
	return n.peers.Addr().String()
}

// GossipAddr returns the bound gossip address.
func (n *Node) GossipAddr() string {
	if n.cfg.NoListen {
		return ""
	}
	if g := n.gossip.Load(); g != nil {
		return g.Addr()
	}
	return n.cfg.GossipAddr
}

// NodeID returns the node's name.
func (n *Node) NodeID() string { return n.id.NodeID }

// Gateway returns the members' API base URLs if this node is a gateway, and nil otherwise.
func (n *Node) Gateway() []string {
	if n.isMember() || !n.gateway.Load() && !n.id.Joined {
		return nil
	}
	var urls []string
	for _, m := range n.members() {
		if m.Meta.ClusterID != ([16]byte{}) && !m.Meta.Gateway && m.NodeID != n.id.NodeID {
			urls = append(urls, n.scheme()+m.Meta.APIAddr)
		}
	}
	if urls == nil {
		urls = []string{""} // no member is known: every request is rejected
	}
	return urls
}

// isMember reports whether this node has a core that serves requests.
func (n *Node) isMember() bool {
	c := n.core.Load()
	return c != nil && c.Serving()
}

// member returns the core, or an error that explains why the node is not a member.
func (n *Node) member() (*core, error) {
	if n.stopped.Load() {
		return nil, problem.NodeClosed()
	}
	if c := n.core.Load(); c != nil && (!n.gateway.Load() || c.Serving()) {
		if c.halted.Load() {
			return nil, problem.From(raftstore.ErrStopped)
		}
		return c, nil
	}
	if n.gateway.Load() {
		return nil, problem.NoMember()
	}
	return nil, problem.NotFormed(n.bootstrapper.Waiting())
}

// Node implements peer.Handler.

// Raft implements peer.Handler.
func (n *Node) Raft(from uint64, shard uint32, msg []byte) {
	if c := n.core.Load(); c != nil {
		if err := c.Store.Step(shard, from, msg); err != nil {
			level := slog.LevelDebug // the node is stopping, or has no replica of the shard
			if errors.Is(err, raftstore.ErrMalformed) && n.malformed.allow(n.cfg.Now()) {
				level = slog.LevelWarn
			}
			n.cfg.Logger.Log(context.Background(), level, "raft message refused", "layer", "L5", "shard", shard, "peer", c.NodeName(from), "error", err)
		}
	}
}

// Request implements peer.Handler.
func (n *Node) Request(ctx context.Context, from uint64, method uint8, body []byte) ([]byte, error) {
	c := n.core.Load()
	if c == nil {
		return nil, errors.New("not formed")
	}
	if c.halted.Load() {
		return nil, raftstore.ErrStopped
	}
	return c.Request(ctx, from, method, body)
}

// Serve implements peer.Server.
func (n *Node) Serve(_ uint64, m uint8, body []byte, answer func([]byte, error)) bool {
	c := n.core.Load()
	return c != nil && c.ServeInline(m, body, answer)
}

// Notify implements peer.Handler.
func (n *Node) Notify(from uint64, kind uint8, body []byte) {
	if kind == route.NotifyClock {
		n.onPeerClock(from, body)
		return
	}
	if c := n.core.Load(); c != nil {
		c.Notified(from, kind, body)
	}
}

// Snapshot implements peer.Handler.
func (n *Node) Snapshot(from uint64, r io.Reader) error {
	c := n.core.Load()
	if c == nil {
		return errors.New("not formed")
	}
	return c.Store.Receive(from, r)
}

// PeerUp implements peer.Handler.
func (n *Node) PeerUp(id uint64) {
	for _, notice := range n.cfg.clock.Notices() {
		_ = n.peers.Notify(id, route.NotifyClock, notice) // must precede any raft vote; resent if lost
	}
	if c := n.core.Load(); c != nil {
		n.cfg.Logger.Info("peer connected", "layer", "L2", "peer", c.NodeName(id))
		c.AnnounceLeaderships()
		c.agents.PeerUp(id)
	}
}

// PeerDown implements peer.Handler.
func (n *Node) PeerDown(id uint64) {
	if c := n.core.Load(); c != nil {
		if n.ctx.Err() == nil { // a node that stops closes its connections itself
			n.cfg.Logger.Warn("peer lost", "layer", "L2", "peer", c.NodeName(id))
		}
		c.agents.Dispatcher.PeerDown(id)
		c.Store.PeerDown(id)
	}
}

// logLimiter limits a log message to one per second, so that a broken peer cannot flood the log.
type logLimiter struct{ last atomic.Int64 }

func (s *logLimiter) allow(at time.Time) bool {
	now := at.UnixNano()
	last := s.last.Load()
	return (now-last >= int64(time.Second) || now < last) && s.last.CompareAndSwap(last, now)
}

// onPeerClock records a peer's clock reading. It may be called before n.core is set, so that this node
// already knows a peer's clock when it receives that peer's raft vote.
func (n *Node) onPeerClock(from uint64, notice []byte) {
	news := n.cfg.clock.RecordPeer(from, notice)
	n.cfg.clock.LogChanges(n.cfg.Logger, news)
	if c := n.core.Load(); c != nil && news.Moved {
		c.ClockMoved()
	}
}

// drainCalls lets the proxied calls in progress finish. Meanwhile the node works as usual, so that their agents
// keep their leases, except that it is not ready and rejects new calls.
func (n *Node) drainCalls() {
	limit := max(cmp.Or(n.cfg.CallDrain, proxy.DrainWithin), 0)
	if n.failure.Err() != nil {
		limit = 0
	}
	aborted := n.calls.Wait(limit, func(calls int) {
		n.cfg.Logger.Info("waiting for proxied calls to finish", "layer", "L2", "calls", calls, "limit", limit.String())
	})
	if aborted > 0 {
		n.cfg.Logger.Warn("aborted proxied calls that did not finish in time; see --call-drain", "layer", "L2", "calls", aborted)
	}
}

// loop runs fn in the background and restarts it after a panic.
func (n *Node) loop(fn func()) {
	n.wg.Go(func() { contain.Loop(n.ctx, n.cfg.Logger, "background loop", fn) })
}

func (n *Node) gossipPanicked(p any) { _ = contain.Report(n.cfg.Logger, "gossip", p) }
