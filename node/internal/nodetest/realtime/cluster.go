package realtime

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/testhook"
)

// Cluster is a cluster in this process, on a real disk and real sockets. Tests that need
// neither use package nodetest.
type Cluster struct {
	T     *testing.T
	Dir   string
	Nodes []*node.Node
	keys  atomic.Int64 // counter for generated idempotency keys
}

// clusterTick is the raft tick interval; 0 means the default.
var clusterTick time.Duration

// clusterElectionTicks is the election timeout in ticks. It is longer than the default to avoid spurious
// elections on a loaded machine. A closed leader is still replaced immediately, because its
// connections break.
const clusterElectionTicks = 30

// The long call timeout avoids unknown outcomes on a loaded machine.
func init() { route.CallTimeout = 50 * time.Second }

// Start bootstraps a cluster and waits for the newest ledger format, unless the test limits
// a node's format.
func Start(t *testing.T, count int, change func(*node.Config)) *Cluster {
	t.Helper()
	c := &Cluster{T: t, Dir: t.TempDir()}
	t.Cleanup(c.Close)
	held := false
	c.Open(count, func(cfg *node.Config) {
		if change != nil {
			change(cfg)
		}
		held = held || testhook.Of(cfg).MaxFormat != nil
	})
	if !held {
		c.Eventually("all shards in the newest format", c.Raised)
	}
	return c
}

// Name returns a unique cluster name, which isolates these nodes from another test that reuses
// their ports.
func (c *Cluster) Name() string {
	return fmt.Sprintf("test-%08x", crc32.ChecksumIEEE([]byte(c.Dir)))
}

func (c *Cluster) Open(count int, change func(*node.Config)) {
	c.T.Helper()
	var join []string
	for i := range count {
		cfg := node.Config{DataDir: filepath.Join(c.Dir, fmt.Sprint("n", i+1)), NodeID: fmt.Sprint("n", i+1), Cluster: c.Name(), APIAddr: "127.0.0.1:0",
			PeerAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0", Join: join, BootstrapExpect: min(count, 3), Shards: 2,
			Logger: slog.New(slog.DiscardHandler)}
		hooks := testhook.Of(&cfg)
		hooks.Tick, hooks.ElectionTicks = clusterTick, clusterElectionTicks
		if change != nil {
			change(&cfg)
		}
		n, err := node.Open(cfg)
		if err != nil {
			c.T.Fatal(err)
		}
		c.Nodes = append(c.Nodes, n)
		join = append(join, n.GossipAddr())
	}
	c.Eventually("all nodes ready", func() error {
		for _, n := range c.Nodes {
			if err := n.Ready(); err != nil && len(n.Gateway()) == 0 {
				return err
			}
		}
		return nil
	})
}

// Reopen starts a node on previously used addresses. It retries while a parallel test's connection
// occupies a port.
func (c *Cluster) Reopen(cfg node.Config) (n *node.Node) {
	c.T.Helper()
	c.Eventually("its addresses are free", func() (err error) {
		if n, err = node.Open(cfg); err != nil && !strings.Contains(err.Error(), "address already in use") {
			c.T.Fatal(err)
		}
		return err
	})
	c.Nodes = append(c.Nodes, n)
	return n
}

func (c *Cluster) Close() {
	var wg sync.WaitGroup
	for _, n := range c.Nodes {
		wg.Go(func() {
			if err := n.Close(); err != nil {
				c.T.Errorf("close %s: %v", n.NodeID(), err)
			}
		})
	}
	wg.Wait()
	c.Nodes = nil
}

// Eventually polls until ok returns nil, for up to three minutes.
func (c *Cluster) Eventually(what string, ok func() error) {
	c.T.Helper()
	deadline := time.Now().Add(3 * time.Minute)
	for {
		err := ok()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			c.T.Fatalf("%s: %v", what, err)
		}
		time.Sleep(10 * time.Millisecond) // polling: there is no event to wait for
	}
}

func (c *Cluster) Register(n *node.Node, id string, caps ...string) {
	c.T.Helper()
	m := api.Manifest{AgentID: id}
	for _, s := range caps {
		a, t, _ := api.SplitCapability(s)
		m.Capabilities = append(m.Capabilities, api.Capability{Action: a, Target: t})
	}
	err := retryUnknown(func() error {
		_, err := n.Register(c.T.Context(), m)
		return err
	})
	if err != nil {
		c.T.Fatal(err)
	}
}

// retryUnknown retries do while its outcome is unknown, as clients do after a leader change.
func retryUnknown(do func() error) error {
	for end := time.Now().Add(3 * time.Minute); ; time.Sleep(10 * time.Millisecond) { // polling: there is no event to wait for
		if err := do(); err == nil || Code(err) != "outcome_unknown" || time.Now().After(end) {
			return err
		}
	}
}

func (c *Cluster) Submit(n *node.Node, spec api.TaskSpec) (id string) {
	c.T.Helper()
	if spec.IdempotencyKey == "" && spec.Guarantee == "" { // a key makes retries safe
		spec.IdempotencyKey = fmt.Sprint("submitted-", c.keys.Add(1))
	}
	err := retryUnknown(func() error {
		vs, err := n.Submit(c.T.Context(), []api.TaskSpec{spec}, "test")
		if err == nil && vs[0].Error != nil {
			return vs[0].Error
		}
		if err == nil {
			id = vs[0].TaskID
		}
		return err
	})
	if err != nil {
		c.T.Fatal(err)
	}
	return id
}

// Lease waits for an agent's next task. It waits at least two minutes, to tolerate a loaded
// machine.
func (c *Cluster) Lease(n *node.Node, agent string, wait float64) api.Lease {
	c.T.Helper()
	ls, err := n.Lease(c.T.Context(), api.LeaseRequest{AgentID: agent, WaitSeconds: max(wait, 60)})
	if err == nil && len(ls.Tasks) == 0 {
		ls, err = n.Lease(c.T.Context(), api.LeaseRequest{AgentID: agent, WaitSeconds: 60})
	}
	if err != nil || len(ls.Tasks) != 1 {
		c.T.Fatalf("lease for %s: %v, %d tasks", agent, err, len(ls.Tasks))
	}
	return ls.Tasks[0]
}

func (c *Cluster) Settle(n *node.Node, agent string, l api.Lease, verdict string) (v api.SettleVerdict) {
	c.T.Helper()
	err := retryUnknown(func() error {
		vs, err := n.Settle(c.T.Context(), agent, []api.Settlement{{TaskID: l.TaskID, Epoch: l.Epoch, Verdict: verdict, Result: []byte(`"r"`), Error: "why"}})
		if err != nil {
			return err
		}
		if v = vs[0]; v.Error != nil {
			return v.Error
		}
		return nil
	})
	if err != nil && v.Error == nil {
		c.T.Fatal(err)
	}
	return v
}

func (c *Cluster) Task(n *node.Node, id string) api.Task {
	c.T.Helper()
	t, err := n.Task(c.T.Context(), id, 0)
	if err != nil {
		c.T.Fatal(err)
	}
	return t
}

func Code(err error) string {
	var e *api.Error
	if errors.As(err, &e) {
		return e.Code
	}
	return fmt.Sprint(err)
}

// EqualLedgers waits until all nodes have the same ledger heads.
func (c *Cluster) EqualLedgers() {
	c.T.Helper()
	c.Eventually("equal ledgers", func() error {
		var want []api.LedgerHead
		for _, n := range c.Nodes {
			v, err := n.VerifyLedger(context.Background())
			if err != nil || !v.OK {
				c.T.Fatal(n.NodeID(), err, v.Bad)
			}
			if want == nil {
				want = v.Heads
			}
			for i := range want {
				if v.Heads[i] != want[i] {
					return fmt.Errorf("%s: shard %d: %+v, want %+v", n.NodeID(), i, v.Heads[i], want[i])
				}
			}
		}
		return nil
	})
}
