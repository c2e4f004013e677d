package node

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

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

// testCluster is a cluster in this process, on a real disk and real sockets. Tests that need
// neither use package nodetest.
type testCluster struct {
	t     *testing.T
	dir   string
	nodes []*Node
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

// startCluster bootstraps a cluster and waits for the newest ledger format, unless the test limits
// a node's format.
func startCluster(t *testing.T, count int, change func(*Config)) *testCluster {
	t.Helper()
	c := &testCluster{t: t, dir: t.TempDir()}
	t.Cleanup(c.close)
	held := false
	c.open(count, func(cfg *Config) {
		if change != nil {
			change(cfg)
		}
		held = held || cfg.reads != nil
	})
	if !held {
		c.eventually("all shards in the newest format", c.raised)
	}
	return c
}

// name returns a unique cluster name, which isolates these nodes from another test that reuses
// their ports.
func (c *testCluster) name() string {
	return fmt.Sprintf("test-%08x", crc32.ChecksumIEEE([]byte(c.dir)))
}

func (c *testCluster) open(count int, change func(*Config)) {
	c.t.Helper()
	var join []string
	for i := range count {
		cfg := Config{DataDir: filepath.Join(c.dir, fmt.Sprint("n", i+1)), NodeID: fmt.Sprint("n", i+1), Cluster: c.name(), APIAddr: "127.0.0.1:0",
			PeerAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0", Join: join, BootstrapExpect: min(count, 3), Shards: 2,
			Logger: slog.New(slog.DiscardHandler), tick: clusterTick, electionTicks: clusterElectionTicks}
		if change != nil {
			change(&cfg)
		}
		n, err := Open(cfg)
		if err != nil {
			c.t.Fatal(err)
		}
		c.nodes = append(c.nodes, n)
		join = append(join, n.GossipAddr())
	}
	c.eventually("all nodes ready", func() error {
		for _, n := range c.nodes {
			if err := n.Ready(); err != nil && len(n.Gateway()) == 0 {
				return err
			}
		}
		return nil
	})
}

// reopen starts a node on previously used addresses. It retries while a parallel test's connection
// occupies a port.
func (c *testCluster) reopen(cfg Config) (n *Node) {
	c.t.Helper()
	c.eventually("its addresses are free", func() (err error) {
		if n, err = Open(cfg); err != nil && !strings.Contains(err.Error(), "address already in use") {
			c.t.Fatal(err)
		}
		return err
	})
	c.nodes = append(c.nodes, n)
	return n
}

func (c *testCluster) close() {
	var wg sync.WaitGroup
	for _, n := range c.nodes {
		wg.Go(func() {
			if err := n.Close(); err != nil {
				c.t.Errorf("close %s: %v", n.NodeID(), err)
			}
		})
	}
	wg.Wait()
	c.nodes = nil
}

// eventually polls until ok returns nil, for up to three minutes.
func (c *testCluster) eventually(what string, ok func() error) {
	c.t.Helper()
	deadline := time.Now().Add(3 * time.Minute)
	for {
		err := ok()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			c.t.Fatalf("%s: %v", what, err)
		}
		time.Sleep(10 * time.Millisecond) // polling: there is no event to wait for
	}
}

func (c *testCluster) register(n *Node, id string, caps ...string) {
	c.t.Helper()
	m := api.Manifest{AgentID: id}
	for _, s := range caps {
		a, t, _ := api.SplitCapability(s)
		m.Capabilities = append(m.Capabilities, api.Capability{Action: a, Target: t})
	}
	err := retryUnknown(func() error {
		_, err := n.Register(c.t.Context(), m)
		return err
	})
	if err != nil {
		c.t.Fatal(err)
	}
}

// retryUnknown retries do while its outcome is unknown, as clients do after a leader change.
func retryUnknown(do func() error) error {
	for end := time.Now().Add(3 * time.Minute); ; time.Sleep(10 * time.Millisecond) { // polling: there is no event to wait for
		if err := do(); err == nil || code(err) != "outcome_unknown" || time.Now().After(end) {
			return err
		}
	}
}

func (c *testCluster) submit(n *Node, spec api.TaskSpec) (id string) {
	c.t.Helper()
	if spec.IdempotencyKey == "" && spec.Guarantee == "" { // a key makes retries safe
		spec.IdempotencyKey = fmt.Sprint("submitted-", c.keys.Add(1))
	}
	err := retryUnknown(func() error {
		vs, err := n.Submit(c.t.Context(), []api.TaskSpec{spec}, "test")
		if err == nil && vs[0].Error != nil {
			return vs[0].Error
		}
		if err == nil {
			id = vs[0].TaskID
		}
		return err
	})
	if err != nil {
		c.t.Fatal(err)
	}
	return id
}

// lease waits for an agent's next task. It waits at least two minutes, to tolerate a loaded
// machine.
func (c *testCluster) lease(n *Node, agent string, wait float64) api.Lease {
	c.t.Helper()
	ls, err := n.Lease(c.t.Context(), api.LeaseRequest{AgentID: agent, WaitSeconds: max(wait, 60)})
	if err == nil && len(ls.Tasks) == 0 {
		ls, err = n.Lease(c.t.Context(), api.LeaseRequest{AgentID: agent, WaitSeconds: 60})
	}
	if err != nil || len(ls.Tasks) != 1 {
		c.t.Fatalf("lease for %s: %v, %d tasks", agent, err, len(ls.Tasks))
	}
	return ls.Tasks[0]
}

func (c *testCluster) settle(n *Node, agent string, l api.Lease, verdict string) (v api.SettleVerdict) {
	c.t.Helper()
	err := retryUnknown(func() error {
		vs, err := n.Settle(c.t.Context(), agent, []api.Settlement{{TaskID: l.TaskID, Epoch: l.Epoch, Verdict: verdict, Result: []byte(`"r"`), Error: "why"}})
		if err != nil {
			return err
		}
		if v = vs[0]; v.Error != nil {
			return v.Error
		}
		return nil
	})
	if err != nil && v.Error == nil {
		c.t.Fatal(err)
	}
	return v
}

func (c *testCluster) task(n *Node, id string) api.Task {
	c.t.Helper()
	t, err := n.Task(c.t.Context(), id, 0)
	if err != nil {
		c.t.Fatal(err)
	}
	return t
}

func code(err error) string {
	var e *api.Error
	if errors.As(err, &e) {
		return e.Code
	}
	return fmt.Sprint(err)
}

// equalLedgers waits until all nodes have the same ledger heads.
func (c *testCluster) equalLedgers() {
	c.t.Helper()
	c.eventually("equal ledgers", func() error {
		var want []api.LedgerHead
		for _, n := range c.nodes {
			v, err := n.VerifyLedger(context.Background())
			if err != nil || !v.OK {
				c.t.Fatal(n.NodeID(), err, v.Bad)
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
