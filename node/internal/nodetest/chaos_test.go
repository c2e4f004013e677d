//go:build integration

package nodetest_test

import (
	"bytes"
	"cmp"
	"context"
	"flag"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/chaos"
	"github.com/quorate/quorate/chaos/testseed"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/internal/nodetest"
)

var (
	seed     = flag.Uint64("seed", 1+testseed.Value(), "seed of TestChaos; 0 picks one")
	duration = flag.Duration("duration", time.Minute, "how long TestChaos injects faults, in virtual time")
)

func TestChaos(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds, cases, tasks or bytes")
	}
	nodetest.SkipUnderRace(t)
	t.Run("sequential", runSequentialFaults)
	t.Run("simulation", func(t *testing.T) { simulate(t, cmp.Or(*seed, uint64(rand.Uint32()))) })
}

// runSequentialFaults runs the workload, faults and checker of `quorate chaos run` in virtual time.
func runSequentialFaults(t *testing.T) {
	clocks := new(sync.Map)
	runSeed := cmp.Or(*seed, uint64(rand.Uint32()))
	options := nodetest.Options{Secure: true, Shards: 2, Latency: 20 * time.Millisecond, Seed: runSeed,
		Config: func(cfg *node.Config) {
			cfg.TaskCacheBytes = 1
			cfg.AutoApprove = []string{"pay:counter"}
			cfg.Now = offsetClock(clocks, cfg.NodeID)
		}}
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		defer printDiskChecks(c)
		var out bytes.Buffer
		v := &virtualCluster{c: c, clocks: clocks, hosts: map[string]*nodetest.Host{}, cuts: map[*[2]string]bool{}}
		for _, n := range c.Nodes {
			v.hosts[n.ID] = n.Host
		}
		_, err := chaos.RunOn(t.Context(), v, chaos.RunConfig{Seed: runSeed, Duration: *duration, Out: &out})
		if t.Log(&out); err != nil {
			t.Fatal(err)
		}
	})
}

// offsetClock returns a clock that adds the node's entry in offsets, if there is one.
func offsetClock(offsets *sync.Map, id string) func() time.Time {
	return func() time.Time {
		entry, _ := offsets.Load(id)
		offset, _ := entry.(time.Duration)
		return time.Now().Add(offset)
	}
}

// virtualCluster implements chaos.Cluster.
type virtualCluster struct {
	c      *nodetest.Cluster
	clocks *sync.Map // offset by node ID

	mu    sync.Mutex
	hosts map[string]*nodetest.Host
	cuts  map[*[2]string]bool // from and to
}

func (v *virtualCluster) SetClock(id string, offset time.Duration) error {
	v.clocks.Store(id, offset)
	return nil
}

func (v *virtualCluster) node(id string) *nodetest.Node {
	for _, n := range v.c.Nodes {
		if n.ID == id {
			return n
		}
	}
	return nil
}

// host returns the named host, which it creates if necessary.
func (v *virtualCluster) host(name string) *nodetest.Host {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.hosts[name] == nil {
		v.hosts[name] = v.c.NewHost()
		v.applyCuts()
	}
	return v.hosts[name]
}

func (v *virtualCluster) applyCuts() {
	for from, a := range v.hosts {
		for to, b := range v.hosts {
			cut := false
			for c := range v.cuts {
				cut = cut || from != to && (c[0] == "*" || c[0] == from) && (c[1] == "*" || c[1] == to)
			}
			if cut {
				v.c.Net.Cut(a.Host, b.Host)
			} else {
				v.c.Net.Uncut(a.Host, b.Host)
			}
		}
	}
}

func (v *virtualCluster) Cut(from, to string) (heal func()) {
	cut := &[2]string{from, to}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.cuts[cut] = true
	v.applyCuts()
	return func() {
		v.mu.Lock()
		defer v.mu.Unlock()
		delete(v.cuts, cut)
		v.applyCuts()
	}
}

func (v *virtualCluster) Nodes() map[string]string {
	nodes := map[string]string{}
	for _, n := range v.c.Nodes {
		nodes[n.ID] = strings.TrimPrefix(n.URL, "https://")
	}
	return nodes
}

func (v *virtualCluster) Login(ctx context.Context) (token, fingerprint string, err error) {
	status, err := v.c.Admin.Cluster(ctx)
	return v.c.AdminToken, status.Authority, err
}

func (v *virtualCluster) Dial(ctx context.Context, host, addr string) (net.Conn, error) {
	return v.host(host).Dial(ctx, "tcp", addr)
}

func (v *virtualCluster) Listen() (net.Listener, error) { return v.host("target").Listen("tcp", ":0") }

func (v *virtualCluster) Freeze(id string) (thaw func()) {
	host := v.node(id).Host
	host.Unplug()
	return host.Plug
}

func (v *virtualCluster) Kill(id string) { v.node(id).Kill() }

func (v *virtualCluster) Stop(_ context.Context, id string) error {
	v.node(id).Stop()
	return nil
}

func (v *virtualCluster) Start(id string) error {
	if n := v.node(id); n != nil {
		n.Restart()
		return nil
	}
	n := v.c.StartNode()
	v.mu.Lock()
	defer v.mu.Unlock()
	v.hosts[n.ID] = n.Host
	return nil
}

func (v *virtualCluster) RotateKey(context.Context) error {
	v.c.RotateKey()
	return nil
}

func (v *virtualCluster) Backup(context.Context) (string, error) { return v.c.Backup(), nil }

func (v *virtualCluster) Restore(_ context.Context, backup string, ids []string) error {
	var nodes []*nodetest.Node
	for _, id := range ids {
		nodes = append(nodes, v.node(id))
	}
	v.c.Restore(node.RestoreConfig{Backup: backup}, nodes...)
	return nil
}
