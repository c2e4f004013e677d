package node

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
	"github.com/quorate/quorate/node/api"
)

// An advertised IP address is lost if the host no longer has it, or if it was a loopback fallback.
// A host name is never lost.
func TestLostAddress(t *testing.T) {
	here := []netip.Addr{netip.MustParseAddr("10.0.0.5"), netip.MustParseAddr("fd00::5")}
	for _, x := range []struct {
		told addresses
		want bool
	}{
		{addresses{"10.0.0.5:7700", "10.0.0.5:7701", "[fd00::5]:7702"}, false},
		{addresses{"10.0.0.5:7700", "10.0.0.5:7701", "10.0.0.6:7702"}, true},
		{addresses{"127.0.0.1:7700", "127.0.0.1:7701", "127.0.0.1:7702"}, true},
		{addresses{"n1:7700", "n1:7701", "n1:7702"}, false},
	} {
		if got := x.told.lost(here); got != x.want {
			t.Errorf("%+v: %t", x.told, got)
		}
	}
}

// Each node of a running cluster changes its address. Peers and agents learn the new addresses, and
// a restarted node finds them.
func TestMovedHosts(t *testing.T) {
	t.Parallel()
	c := &testCluster{t: t, dir: t.TempDir()}
	t.Cleanup(c.close)
	var join, listen []string
	for i := range 3 {
		port := freePort(t)
		listen, join = append(listen, "0.0.0.0:"+port), append(join, fmt.Sprintf("127.0.0.%d:%s", i+1, port))
	}
	open := func(i int) *Node {
		t.Helper()
		n, err := Open(Config{DataDir: filepath.Join(c.dir, fmt.Sprint("n", i+1)), NodeID: fmt.Sprint("n", i+1), Cluster: c.name(), APIAddr: "0.0.0.0:0", PeerAddr: "0.0.0.0:0", GossipAddr: listen[i],
			Advertise: fmt.Sprint("127.0.0.", i+1), InsecureListen: true, Join: join, Shards: 1, Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	for i := range 3 {
		c.nodes = append(c.nodes, open(i))
	}
	for i, n := range c.nodes {
		c.eventually("ready", n.Ready)
		was, to := fmt.Sprintf("127.0.0.%d:", i+1), fmt.Sprintf("127.0.1.%d:", i+1)
		told := n.advertised.Load()
		n.advertised.Store(&addresses{strings.Replace(told.api, was, to, 1), strings.Replace(told.peer, was, to, 1), strings.Replace(told.gossip, was, to, 1)})
		if err := n.move(); err != nil {
			t.Fatal(err)
		}
		for _, other := range c.nodes {
			c.eventually("the new address", func() error {
				if all := other.core.Load().APIAddrs(); !slices.Contains(all, n.advertised.Load().api) {
					return fmt.Errorf("%s advertises %q", other.NodeID(), all)
				}
				if seen := other.members(); len(seen) != 3 || !strings.HasPrefix(seen[i].Addr, to) || !strings.HasPrefix(seen[i].Meta.PeerAddr, to) {
					return fmt.Errorf("%s sees %+v", other.NodeID(), seen)
				}
				return nil
			})
		}
	}
	if err := c.nodes[2].Close(); err != nil {
		t.Fatal(err)
	}
	c.nodes[2] = open(2)
	c.eventually("ready", c.nodes[2].Ready)
	c.task(c.nodes[2], c.submit(c.nodes[0], api.TaskSpec{Action: "x", Target: "y"}))
}

// A node whose advertised address has left the host switches to a current one.
func TestFollowsHostAddressChange(t *testing.T) {
	t.Parallel()
	if len(gossip.HostIPs()) == 0 {
		t.Skip("this host has no network interface besides loopback") // needs an address other than loopback
	}
	c := &testCluster{t: t, dir: t.TempDir()}
	t.Cleanup(c.close)
	n, err := Open(Config{DataDir: c.dir, NodeID: "n1", Cluster: c.name(), APIAddr: "0.0.0.0:0", PeerAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0",
		BootstrapExpect: 1, InsecureListen: true, Shards: 1, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	c.nodes = append(c.nodes, n)
	c.eventually("ready", n.Ready)
	right := n.advertised.Load().api
	old := *n.advertised.Load()
	old.api = "198.51.100.1:7700"
	n.advertised.Store(&old)
	n.wg.Go(func() { n.followHost(nil, old) })
	c.eventually("its address", func() error {
		if agents := n.core.Load().APIAddrs(); n.advertised.Load().api != right || !slices.Contains(agents, right) {
			return fmt.Errorf("peers get %+v and agents get %q, want %s", *n.advertised.Load(), agents, right)
		}
		return nil
	})
}

// A node updates its gossip address when its advertised name resolves differently, and ignores
// failed lookups.
func TestFollowsDNSChange(t *testing.T) {
	t.Parallel()
	c := &testCluster{t: t, dir: t.TempDir()}
	t.Cleanup(c.close)
	n, err := Open(Config{DataDir: c.dir, NodeID: "n1", Cluster: c.name(), APIAddr: "127.0.0.1:0", PeerAddr: "127.0.0.1:0", GossipAddr: "0.0.0.0:0", Advertise: "gossip=localhost",
		BootstrapExpect: 1, InsecureListen: true, Shards: 1, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	c.nodes = append(c.nodes, n)
	c.eventually("ready", n.Ready)
	var asked atomic.Int64
	n.wg.Go(func() {
		n.followName(10*time.Millisecond, func(context.Context, string) []netip.Addr {
			if asked.Add(1) < 3 {
				return nil
			}
			return []netip.Addr{netip.MustParseAddr("127.0.0.2")}
		})
	})
	c.eventually("its address", func() error {
		if seen := n.members(); len(seen) != 1 || !strings.HasPrefix(seen[0].Addr, "127.0.0.2:") {
			return fmt.Errorf("the others see %+v", seen)
		}
		return nil
	})
	if asked.Load() < 3 {
		t.Errorf("the address changed after a failed lookup")
	}
}
