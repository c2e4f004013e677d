package nodetest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"strings"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/testhook"
	"github.com/quorate/quorate/raftstore"
)

// DataDir is the data directory on each node's file system.
const DataDir = "/data"

// Node is a node with its host and disk. Methods of the embedded node.Node
// bypass the network; Restart replaces it.
type Node struct {
	*node.Node
	Host    *Host
	ID, URL string
	FS      vfs.FS
	MayFail bool // an error on Fatal does not fail the test

	c       *Cluster
	up      atomic.Bool
	process *process
	faults  diskFaults

	thresholds testhook.Thresholds
}

// StartNode starts another node without waiting for it. In a bootstrapped
// cluster it becomes a gateway; see [Cluster.AddNode].
func (c *Cluster) StartNode() *Node {
	c.t.Helper()
	n := &Node{Host: c.NewHost(), ID: fmt.Sprint("n", len(c.Nodes)+1), FS: c.newDisk(), c: c}
	n.URL = "http://" + n.addr(api.APIPort)
	if c.options.Secure {
		n.URL = "https://" + n.addr(api.APIPort)
	}
	if c.options.Seed != 0 {
		n.thresholds = drawThresholds(c.options.Seed, n.ID)
		fmt.Printf("seed %d: %s lowers the thresholds %v\n", c.options.Seed, n.ID, n.thresholds)
	}
	c.Nodes = append(c.Nodes, n)
	n.Restart()
	return n
}

func (n *Node) addr(port int) string { return net.JoinHostPort(n.Host.IP(), strconv.Itoa(port)) }

// Up reports whether the node is running.
func (n *Node) Up() bool { return n.up.Load() }

// Restart stops the node if it is running, and starts it on the same disk and
// addresses. It does not wait; see [Cluster.AwaitReady].
func (n *Node) Restart() {
	n.c.t.Helper()
	n.c.check(n.TryRestart())
}

// TryRestart is like [Node.Restart], but returns the error of a start that fails.
func (n *Node) TryRestart() error {
	n.c.t.Helper()
	n.Stop()
	n.Host.Boot()
	n.process = &process{host: n.Host}
	opened, err := node.Open(n.config())
	if err != nil {
		n.Host.Crash()
		return err
	}
	n.Node = opened
	n.up.Store(true)
	return nil
}

// ExitIfFailed closes a running node that has reported a fatal error, as `quorate start` does, and returns that
// error. Otherwise it returns nil.
func (n *Node) ExitIfFailed() error {
	if !n.Up() {
		return nil
	}
	select {
	case err := <-n.Fatal():
		_ = n.Close() // the fatal error is the cause
		n.up.Store(false)
		n.endProcess(n.keepWrites)
		return err
	default:
		return nil
	}
}

func (n *Node) config() node.Config {
	c, o := n.c, n.c.options
	cfg := node.Config{NodeID: n.ID, DataDir: DataDir, FS: n.mount(), APIAddr: n.addr(api.APIPort), ClusterKey: c.key,
		BootstrapExpect: o.Nodes, Shards: o.Shards, Logger: slog.New(slog.NewTextHandler(n.process, nil))}
	cfg.TaskRetention = 24 * time.Hour // as in `quorate start`; an embedded node keeps tasks forever
	cfg.PresetRetention = cfg.TaskRetention
	for _, other := range c.Nodes {
		if other != n {
			cfg.Join = append(cfg.Join, other.addr(api.GossipPort))
		}
	}
	var err error
	cfg.PeerListener, err = n.Host.Listen("tcp", n.addr(api.PeerPort))
	c.check(err)
	cfg.GossipListener, err = n.Host.Listen("tcp", n.addr(api.GossipPort))
	c.check(err)
	cfg.GossipPacketConn, err = n.Host.ListenPacket("udp", n.addr(api.GossipPort))
	c.check(err)
	hooks := testhook.Hooks{Dial: n.process.dial, Listen: n.Host.Listen, LogRetain: o.LogRetain, AnyDiskBudget: true, HostMemory: cmp.Or(o.HostMemory, 16<<30)}
	hooks.Thresholds = n.thresholds
	cfg.TaskCacheBytes = int64(n.thresholds["TaskCacheBytes"])
	if o.Seed != 0 {
		cfg.FS = &simulatedDisk{FS: cfg.FS, Thresholds: n.thresholds, memory: n.FS.(*vfs.MemFS), node: n, process: n.process}
	}
	hooks.NoBlockCache = n.ID == o.Uncached
	if o.MaxFormat != nil {
		hooks.MaxFormat = func() uint8 { return o.MaxFormat(n.ID) }
	}
	*testhook.Of(&cfg) = hooks
	if o.Config != nil {
		o.Config(&cfg)
	}
	return cfg
}

// Stop shuts the node down gracefully, like SIGTERM.
func (n *Node) Stop() {
	if !n.up.Swap(false) {
		return
	}
	n.reportFatal()
	if err := n.Close(); err != nil && !n.onlyInjectedDamage(err) {
		n.c.t.Errorf("stopping %s: %v", n.ID, err)
	}
	n.Host.Crash()
}

// onlyInjectedDamage reports whether Close has failed only because the test has damaged the node's files, and the node
// will repair them. Close joins the errors of its parts, unless its own deadline has passed.
func (n *Node) onlyInjectedDamage(closeErr error) bool {
	parts, finished := closeErr.(interface{ Unwrap() []error })
	if !finished || len(parts.Unwrap()) > 1 || !n.faults.damaged.Load() {
		return false
	}
	cause := parts.Unwrap()[0]
	select {
	case fatal := <-n.Fatal():
		return node.NeedsRepair(fatal) && (errors.Is(fatal, cause) || errors.Is(cause, raftstore.ErrCorrupt))
	default:
		return false
	}
}

// Kill ends the node like SIGKILL, in no virtual time: its connections close
// and its disk keeps everything written so far. Unplug the host first for a
// failure that peers detect only by timeout.
func (n *Node) Kill() {
	n.c.t.Helper()
	n.kill(n.keepWrites)
}

func (n *Node) keepWrites() { n.loadDisk(n.FS, DataDir) }

func (n *Node) kill(replaceDisk func()) {
	n.c.t.Helper()
	if n.up.Swap(false) {
		n.reportFatal()
		fmt.Fprintln(n.process, "nodetest: killing", n.ID)
		n.endProcess(replaceDisk)
	}
}

// endProcess separates the node's goroutines from its host and disk.
func (n *Node) endProcess(replaceDisk func()) {
	synctest.Wait() // no goroutine writes while the disk is copied
	replaceDisk()
	n.process.killed.Store(true)
	n.Host.Crash()
	// Goroutines cannot be killed. They shut down without a network, on the old disk.
	killed := n.Node
	n.c.workers.Go(func() { _ = killed.Close() })
	synctest.Wait() // its pending dials fail before the host can boot again
}

func (n *Node) reportFatal() {
	select {
	case err := <-n.Fatal():
		if !n.MayFail && !strings.Contains(err.Error(), "removed") { // a removed node stops by itself
			n.c.t.Errorf("%s failed: %v", n.ID, err)
		}
	default:
	}
}

// Router returns the node's internals, or nil if it is no member.
func (n *Node) Router() *route.Router {
	r, _ := testhook.Inspect(n.Node).Router.(*route.Router)
	return r
}

// Leads reports whether the node considers itself the leader of a shard.
func (n *Node) Leads(shard uint32) bool {
	r := n.Router()
	if r == nil || !n.Up() {
		return false
	}
	leader, _ := r.Leaders.Of(shard)
	return leader == r.ID.RaftID
}

// process is one run of a node. Once killed it can neither dial nor log, even
// after its host has booted again.
type process struct {
	host   *Host
	killed atomic.Bool
}

func (p *process) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	if p.killed.Load() {
		return nil, net.ErrClosed
	}
	return p.host.Dial(ctx, network, addr)
}

func (p *process) Write(b []byte) (int, error) {
	if p.killed.Load() {
		return len(b), nil
	}
	return p.host.c.log.Write(b)
}
