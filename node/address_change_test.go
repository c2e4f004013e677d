//go:build e2e

package node_test

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/gossip"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// Each node of a running cluster changes its address. Peers and agents learn the new addresses, and
// a restarted node finds them.
func TestMovedHosts(t *testing.T) {
	t.Parallel()
	c := &realtime.Cluster{T: t, Dir: t.TempDir()}
	t.Cleanup(c.Close)
	var join, listen []string
	for i := range 3 {
		port := freePort(t)
		listen, join = append(listen, "0.0.0.0:"+port), append(join, fmt.Sprintf("127.0.0.%d:%s", i+1, port))
	}
	open := func(i int) *node.Node {
		t.Helper()
		n, err := node.Open(node.Config{DataDir: filepath.Join(c.Dir, fmt.Sprint("n", i+1)), NodeID: fmt.Sprint("n", i+1), Cluster: c.Name(), APIAddr: "0.0.0.0:0", PeerAddr: "0.0.0.0:0", GossipAddr: listen[i],
			Advertise: fmt.Sprint("127.0.0.", i+1), InsecureListen: true, Join: join, Shards: 1, Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	for i := range 3 {
		c.Nodes = append(c.Nodes, open(i))
	}
	for i, n := range c.Nodes {
		c.Eventually("ready", n.Ready)
		was, to := fmt.Sprintf("127.0.0.%d:", i+1), fmt.Sprintf("127.0.1.%d:", i+1)
		if err := n.MoveHost(was, to); err != nil {
			t.Fatal(err)
		}
		for _, other := range c.Nodes {
			c.Eventually("the new address", func() error {
				if all := realtime.CoreOf(other).APIAddrs(); !slices.Contains(all, n.AdvertisedAPI()) {
					return fmt.Errorf("%s advertises %q", other.NodeID(), all)
				}
				if seen := other.GossipMembers(); len(seen) != 3 || !strings.HasPrefix(seen[i].Addr, to) || !strings.HasPrefix(seen[i].Meta.PeerAddr, to) {
					return fmt.Errorf("%s sees %+v", other.NodeID(), seen)
				}
				return nil
			})
		}
	}
	if err := c.Nodes[2].Close(); err != nil {
		t.Fatal(err)
	}
	c.Nodes[2] = open(2)
	c.Eventually("ready", c.Nodes[2].Ready)
	c.Task(c.Nodes[2], c.Submit(c.Nodes[0], api.TaskSpec{Action: "x", Target: "y"}))
}

// A node whose advertised address has left the host switches to a current one.
func TestFollowsHostAddressChange(t *testing.T) {
	t.Parallel()
	if len(gossip.HostIPs()) == 0 {
		t.Skip("this host has no network interface besides loopback") // needs an address other than loopback
	}
	c := &realtime.Cluster{T: t, Dir: t.TempDir()}
	t.Cleanup(c.Close)
	n, err := node.Open(node.Config{DataDir: c.Dir, NodeID: "n1", Cluster: c.Name(), APIAddr: "0.0.0.0:0", PeerAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0",
		BootstrapExpect: 1, InsecureListen: true, Shards: 1, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	c.Nodes = append(c.Nodes, n)
	c.Eventually("ready", n.Ready)
	right := n.AdvertisedAPI()
	n.FollowHostFrom("198.51.100.1:7700")
	c.Eventually("its address", func() error {
		if agents := realtime.CoreOf(n).APIAddrs(); n.AdvertisedAPI() != right || !slices.Contains(agents, right) {
			return fmt.Errorf("peers get %s and agents get %q, want %s", n.AdvertisedAPI(), agents, right)
		}
		return nil
	})
}

// A node updates its gossip address when its advertised name resolves differently, and ignores
// failed lookups.
func TestFollowsDNSChange(t *testing.T) {
	t.Parallel()
	c := &realtime.Cluster{T: t, Dir: t.TempDir()}
	t.Cleanup(c.Close)
	n, err := node.Open(node.Config{DataDir: c.Dir, NodeID: "n1", Cluster: c.Name(), APIAddr: "127.0.0.1:0", PeerAddr: "127.0.0.1:0", GossipAddr: "0.0.0.0:0", Advertise: "gossip=localhost",
		BootstrapExpect: 1, InsecureListen: true, Shards: 1, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	c.Nodes = append(c.Nodes, n)
	c.Eventually("ready", n.Ready)
	var asked atomic.Int64
	n.FollowName(10*time.Millisecond, func(context.Context, string) []netip.Addr {
		if asked.Add(1) < 3 {
			return nil
		}
		return []netip.Addr{netip.MustParseAddr("127.0.0.2")}
	})
	c.Eventually("its address", func() error {
		if seen := n.GossipMembers(); len(seen) != 1 || !strings.HasPrefix(seen[0].Addr, "127.0.0.2:") {
			return fmt.Errorf("the others see %+v", seen)
		}
		return nil
	})
	if asked.Load() < 3 {
		t.Errorf("the address changed after a failed lookup")
	}
}
