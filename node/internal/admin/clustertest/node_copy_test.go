//go:build integration

package clustertest_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func awaitDuplicateExit(c *nodetest.Cluster, n *nodetest.Node) {
	c.T().Helper()
	for range 100 {
		c.Advance(200 * time.Millisecond)
		if err := n.ExitIfFailed(); err != nil {
			if nodetest.Code(err) != "node_id_taken" {
				c.T().Fatalf("%s exited with %v, want node_id_taken", n.ID, err)
			}
			return
		}
	}
	c.T().Fatalf("the duplicate of %s still runs, want node_id_taken", n.ID)
}

func awaitFullyConnected(c *nodetest.Cluster, n *nodetest.Node) {
	c.T().Helper()
	c.Eventually(n.ID+" to reach its peers", func() error {
		var errs []error
		for _, p := range n.Router().Peers.Peers() {
			if !p.Up {
				errs = append(errs, fmt.Errorf("%s is down: %s", p.NodeID, p.LastRefusal))
			}
		}
		for _, m := range n.Router().Members() {
			if m.NodeID == n.ID && m.PeerAddr != n.PeerAddr() {
				errs = append(errs, fmt.Errorf("it is registered at %s, want %s", m.PeerAddr, n.PeerAddr()))
			}
		}
		return errors.Join(append(errs, n.Ready())...)
	})
	n.MustSubmit(api.TaskSpec{Action: "run", Target: "good"})
}

// nodeCopyCases start a copy of a running node, and return the process that must remain the member.
var nodeCopyCases = map[string]func(c *nodetest.Cluster, original, clone *nodetest.Node) *nodetest.Node{
	"the original restarts after refused copies": func(c *nodetest.Cluster, original, clone *nodetest.Node) *nodetest.Node {
		for range 3 {
			clone.Restart()
			awaitDuplicateExit(c, clone)
		}
		original.Restart()
		return original
	},
	"the copy has an older or equal incarnation": func(c *nodetest.Cluster, original, clone *nodetest.Node) *nodetest.Node {
		original.Restart()
		original.Restart()
		awaitFullyConnected(c, original)
		for range 2 {
			clone.Restart()
			awaitDuplicateExit(c, clone)
		}
		return original
	},
	"the original is briefly unreachable": func(c *nodetest.Cluster, original, clone *nodetest.Node) *nodetest.Node {
		original.Host.Unplug()
		clone.Restart()
		c.Advance(1500 * time.Millisecond)
		original.Host.Plug()
		awaitDuplicateExit(c, clone)
		return original
	},
	"one peer has lost the original": func(c *nodetest.Cluster, original, clone *nodetest.Node) *nodetest.Node {
		c.Cut(original.Host, c.Running(original)[0].Host)
		c.Advance(5 * time.Second)
		clone.Restart()
		awaitDuplicateExit(c, clone)
		c.Heal()
		return original
	},
	"the copy stops before the original returns": func(c *nodetest.Cluster, original, clone *nodetest.Node) *nodetest.Node {
		original.Host.Unplug()
		clone.Restart()
		awaitFullyConnected(c, clone)
		clone.Stop()
		original.Host.Plug()
		return original
	},
	"the original returns after a move": func(c *nodetest.Cluster, original, clone *nodetest.Node) *nodetest.Node {
		original.Host.Unplug()
		clone.Restart()
		awaitFullyConnected(c, clone)
		original.Host.Plug()
		awaitDuplicateExit(c, original)
		return clone
	},
	"a move after a power cut": func(_ *nodetest.Cluster, original, clone *nodetest.Node) *nodetest.Node {
		original.Host.Unplug()
		original.Kill()
		clone.Restart()
		return clone
	},
}

func TestCopyOfANode(t *testing.T) {
	for name, run := range nodeCopyCases {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Secure: true, Latency: time.Millisecond}, func(_ *testing.T, c *nodetest.Cluster) {
				for _, original := range slices.Clone(c.Nodes) { // the order of the raft IDs decides which node dials
					c.Advance(3 * time.Second)
					member := run(c, original, original.Copy())
					c.Advance(5 * time.Second)
					awaitFullyConnected(c, member)
				}
			})
		})
	}
}
