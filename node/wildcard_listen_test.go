//go:build e2e

package node_test

import (
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// Three nodes that listen on wildcard addresses, as in containers, form a cluster, advertise
// specific addresses and restart in any order.
func TestWildcardListeners(t *testing.T) {
	t.Parallel()
	c := &realtime.Cluster{T: t, Dir: t.TempDir()}
	t.Cleanup(c.Close)
	var join []string
	var gossip []string
	for i := range 3 { // one loopback address per simulated host
		port := freePort(t)
		gossip = append(gossip, "0.0.0.0:"+port)
		join = append(join, fmt.Sprintf(" 127.0.0.%d:%s", i+1, port))
	}
	open := func(i int) {
		t.Helper()
		n, err := node.Open(node.Config{DataDir: filepath.Join(c.Dir, fmt.Sprint("n", i+1)), NodeID: fmt.Sprint("n", i+1), Cluster: c.Name(), APIAddr: "0.0.0.0:0", PeerAddr: "0.0.0.0:0", GossipAddr: gossip[i],
			Advertise: fmt.Sprint("127.0.0.", i+1), InsecureListen: true, Join: join, Shards: 1, Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		c.Nodes = append(c.Nodes, n)
	}
	var id string
	for _, order := range [][]int{{0, 1, 2}, {2, 0, 1}} {
		c.Close()
		for _, i := range order {
			open(i)
		}
		for _, n := range c.Nodes {
			c.Eventually("ready", n.Ready)
			c.Eventually("addresses", func() error {
				addrs := realtime.CoreOf(n).APIAddrs()
				if all := strings.Join(addrs, ","); len(addrs) != 3 || strings.Contains(all, "0.0.0.0") || strings.Contains(all, "[::]") || strings.Count(all, "127.0.0.") != 3 {
					return fmt.Errorf("%s advertises %q", n.NodeID(), addrs)
				}
				return nil
			})
		}
		if id == "" {
			id = c.Submit(c.Nodes[0], api.TaskSpec{Action: "x", Target: "y"})
		}
		c.Task(c.Nodes[2], id)
	}
}

// Older releases stored wildcard API addresses. Agents get the host of the node's other addresses
// instead, or no address.
func TestStoredWildcardAddresses(t *testing.T) {
	c := &route.Router{Control: &route.ControlMachine{}}
	c.Control.Mu.Control = ledger.NewControl(nil, func([]byte) {})
	for i, x := range []ledger.NodeUp{{PeerAddr: "10.0.0.1:7701", APIAddr: "[::]:7700"}, {PeerAddr: "[::]:7701", APIAddr: "[::]:7700", GossipAddr: "10.0.0.2:7702"}, {APIAddr: "[::]:7700"}, {APIAddr: "10.0.0.4:7700"}} {
		x.RaftID, x.NodeID = uint64(i+1), fmt.Sprint("n", i+1)
		if o, _ := c.Control.Mu.Control.Apply(ledger.At{Index: uint64(i + 1)}, x.Append(nil), nil); o.Code != ledger.OK {
			t.Fatalf("%+v", o)
		}
	}
	if got := strings.Join(c.APIAddrs(), ","); got != "10.0.0.1:7700,10.0.0.2:7700,10.0.0.4:7700" {
		t.Errorf("told: %s", got)
	}
}

// freePort returns a port that is free for TCP and UDP. It is below the ephemeral range, so it
// stays free.
func freePort(t *testing.T) string {
	t.Helper()
	const from, to = 10_000, 15_000
	for range to - from {
		port := fmt.Sprint(from + (os.Getpid()*31+int(portsGiven.Add(1)))%(to-from))
		l, err := net.Listen("tcp", "0.0.0.0:"+port)
		if err != nil {
			continue
		}
		p, err := net.ListenPacket("udp", "0.0.0.0:"+port)
		_ = l.Close()
		if err == nil {
			_ = p.Close()
			return port
		}
	}
	t.Fatal("no port is free for both TCP and UDP")
	return ""
}

var portsGiven atomic.Int32
