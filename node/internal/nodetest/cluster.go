package nodetest

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/authority"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest/memnet"
)

// Options describe a cluster. Zero fields take the default.
type Options struct {
	Nodes   int           // founding members: 1, 3, 5 or 7; default 3
	Shards  int           // task shards, numbered from 1; default 1
	Secure  bool          // use a cluster key, and with it TLS and tokens
	Latency time.Duration // one-way network delay; default none
	// Config changes a node's configuration before each start.
	Config func(*node.Config)
	// MaxFormat returns the newest ledger format that a node claims to support,
	// to simulate an unfinished upgrade. Nodes call it concurrently and repeatedly.
	MaxFormat func(nodeID string) uint8
	// LogRetain is the number of raft log entries to keep; a small one forces snapshots.
	// Setting it also makes nodes write state checkpoints however little has changed.
	LogRetain uint64
	// HostMemory is the memory of each node's host; default 16 GiB.
	HostMemory int64
	// DiskFaults enables [Node.PowerCut], [Node.BadSector] and [Node.InjectErrors]. It makes each sync slower.
	DiskFaults bool
	// Uncached is the ID of a node without a block cache, which would hide damage to its small tables.
	Uncached string
	// Seed, unless it is 0, varies the nodes' thresholds and checks their promises against their disks. It implies DiskFaults.
	Seed uint64
}

// Cluster is a set of nodes on one network. Its methods fail the test on error.
// Start and stop nodes from one goroutine at a time.
type Cluster struct {
	Nodes []*Node // named n1, n2 and so on; includes stopped nodes
	Net   *memnet.Network
	Admin *client.Client // on a host of its own; fails over between nodes
	// AdminToken and TLS are set in a secure cluster.
	AdminToken string
	TLS        *tls.Config

	t       *testing.T
	options Options
	key     []byte
	log     logBuffer
	workers sync.WaitGroup // goroutines of Go
	keys    atomic.Int64   // counter for generated idempotency keys

	durability durabilityChecks

	clientHost func() *Host // created on first use
}

const (
	waitTimeout     = 3 * time.Minute // in virtual time
	maxPollInterval = 100 * time.Millisecond
)

// Start bootstraps a cluster inside a [Bubble] and waits until it is ready.
// The cluster stops when the test ends.
func Start(t *testing.T, o Options) *Cluster {
	t.Helper()
	o.Nodes, o.Shards = cmp.Or(o.Nodes, 3), cmp.Or(o.Shards, 1)
	o.DiskFaults = o.DiskFaults || o.Seed != 0
	c := &Cluster{Net: memnet.New(), t: t, options: o}
	c.durability.counts = map[string]int{}
	c.clientHost = sync.OnceValue(c.NewHost)
	t.Cleanup(c.close)
	c.Net.SetLatency(o.Latency)
	if o.Secure {
		c.key = node.NewClusterKey()
	}
	for range o.Nodes {
		c.StartNode()
	}
	c.AwaitReady()
	if o.Secure {
		status, err := c.Nodes[0].Cluster(t.Context())
		c.check(err)
		c.TLS, err = authority.Pin(status.Authority)
		c.check(err)
		c.AdminToken = c.Token(api.NewToken{Name: "admin", Roles: []string{api.RoleAdmin}})
	}
	c.Admin = c.Client(client.Config{Patience: waitTimeout})
	return c
}

func (c *Cluster) close() {
	log := c.log.tail(failureLogLines) // without the noise of the shutdown
	c.Heal()
	c.workers.Wait()
	var wg sync.WaitGroup
	for _, n := range c.Running() {
		wg.Go(n.Stop)
	}
	wg.Wait()
	c.Net.Close()
	if c.t.Failed() {
		c.t.Logf("end of the nodes' log:\n%s", log)
	}
}

func (c *Cluster) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// Go runs f in a goroutine. When the test ends, ctx is canceled and the cluster
// waits for f before it stops.
func (c *Cluster) Go(f func(ctx context.Context)) { c.workers.Go(func() { f(c.t.Context()) }) }

// Advance lets virtual time pass.
func (c *Cluster) Advance(d time.Duration) { time.Sleep(d) }

// Log returns the log of all nodes so far.
func (c *Cluster) Log() string { return c.log.tail(math.MaxInt) }

// Eventually polls until condition returns nil, for up to three virtual minutes.
func (c *Cluster) Eventually(what string, condition func() error) {
	c.t.Helper()
	deadline := time.Now().Add(waitTimeout)
	for pause := time.Millisecond; ; pause = min(2*pause, maxPollInterval) {
		err := condition()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			c.t.Fatalf("timed out waiting for %s: %v", what, err)
		}
		time.Sleep(pause)
	}
}

// Running returns the running nodes, except the given ones.
func (c *Cluster) Running(except ...*Node) []*Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n *Node) bool { return !n.Up() || slices.Contains(except, n) })
}

// URLs returns the API URLs of all nodes.
func (c *Cluster) URLs() (urls []string) {
	for _, n := range c.Nodes {
		urls = append(urls, n.URL)
	}
	return urls
}

// AwaitReady waits until all running members are ready and, unless
// Options.MaxFormat is set, use the newest ledger format.
func (c *Cluster) AwaitReady() {
	c.t.Helper()
	for _, n := range c.Running() {
		c.Eventually(n.ID+" to be ready", func() error {
			if len(n.Gateway()) > 0 {
				return nil
			}
			if err := n.Ready(); err != nil {
				return err
			}
			if f := n.Router().FormatOf(0); c.options.MaxFormat == nil && f != ledger.FormatNow {
				return fmt.Errorf("the ledger format is %d", f)
			}
			return nil
		})
	}
}

// Leader waits until exactly one running node, other than the given ones,
// considers itself the leader of a shard. Shard 0 is the control shard. After a
// partition, exclude the old leader: it does not step down at once.
func (c *Cluster) Leader(shard uint32, except ...*Node) *Node {
	c.t.Helper()
	var leaders []*Node
	c.Eventually(fmt.Sprint("a leader of shard ", shard), func() error {
		leaders = slices.DeleteFunc(c.Running(except...), func(n *Node) bool { return !n.Leads(shard) })
		if len(leaders) != 1 {
			return fmt.Errorf("%d nodes lead it", len(leaders))
		}
		return nil
	})
	return leaders[0]
}

// Follower returns a running node that does not lead a shard.
func (c *Cluster) Follower(shard uint32) *Node {
	c.t.Helper()
	return c.Running(c.Leader(shard))[0]
}

// Partition silently separates the given nodes from the other nodes. Clients
// and mock servers still reach both sides.
func (c *Cluster) Partition(side ...*Node) {
	for _, other := range c.Nodes {
		if !slices.Contains(side, other) {
			for _, n := range side {
				c.Cut(n.Host, other.Host)
			}
		}
	}
}

// Cut silently stops traffic between two hosts.
func (c *Cluster) Cut(a, b *Host) {
	c.CutOneWay(a, b)
	c.CutOneWay(b, a)
}

// CutOneWay silently stops traffic in one direction.
func (c *Cluster) CutOneWay(from, to *Host) { c.Net.Cut(from.Host, to.Host) }

// Heal restores all links and delivers the bytes that were held.
func (c *Cluster) Heal() { c.Net.Heal() }

// Key returns the key of a secure cluster, or nil.
func (c *Cluster) Key() []byte { return c.key }

// RotateKey starts a rotation of the cluster key. New nodes get the new key, and Admin
// and later clients trust the new CA.
func (c *Cluster) RotateKey() {
	c.t.Helper()
	key := node.NewClusterKey()
	rotation, err := c.Admin.RotateKeyTo(c.t.Context(), key)
	c.check(err)
	c.Eventually("the key rotation", func() error {
		r, err := c.Leader(0).KeyRotation(c.t.Context())
		if err == nil && r.Stage != api.KeyDone {
			err = fmt.Errorf("it waits for %v", r.WaitsFor)
		}
		return err
	})
	c.key = key
	c.TLS, err = authority.Pin(rotation.Authority)
	c.check(err)
	c.Admin = c.Client(client.Config{Patience: waitTimeout})
}

// AddNode starts a new node, admits it and waits until it is a full member.
func (c *Cluster) AddNode() *Node {
	c.t.Helper()
	n := c.StartNode()
	c.Eventually("the admission of "+n.ID, func() error {
		_, err := c.Leader(0).AddNode(c.t.Context(), n.ID, "", "nodetest")
		return err
	})
	c.AwaitMembership(n, "member")
	c.Eventually(n.ID+" to be ready", n.Ready)
	return n
}

// RemoveNode removes a member, waits until its replicas have moved and stops it.
func (c *Cluster) RemoveNode(n *Node) {
	c.t.Helper()
	c.Eventually("the removal of "+n.ID, func() error {
		_, err := c.Leader(0).RemoveNode(c.t.Context(), n.ID, "nodetest")
		return err
	})
	c.AwaitMembership(n, "removed")
	n.Stop()
}

// AwaitMembership waits until the cluster lists a node in a state, such as "member".
func (c *Cluster) AwaitMembership(n *Node, state string) {
	c.t.Helper()
	c.Eventually(n.ID+" to be in state "+state, func() error {
		list, err := c.Running(n)[0].Nodes(c.t.Context())
		if slices.ContainsFunc(list.Nodes, func(x api.ClusterNode) bool { return x.NodeID == n.ID && x.State == state }) {
			return nil
		}
		return errors.Join(err, fmt.Errorf("nodes: %+v", list.Nodes))
	})
}
