//go:build e2e

package node_test

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// A removed node is rejected at the handshake, and the log names the layer and the peer.
func TestRemovedNodeIsRejected(t *testing.T) {
	t.Parallel()
	var log realtime.SyncBuffer
	c := realtime.Start(t, 3, func(cfg *node.Config) {
		realtime.QuickHealth(cfg)
		cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
	})
	c.Eventually("placement", c.Placed)
	gone := c.Nodes[2]
	dir := realtime.ConfigOf(gone)
	c.Drop(gone)
	c.Eventually("removal", func() error { _, err := c.Nodes[0].RemoveNode(t.Context(), "n3", "test"); return err })
	c.Eventually("gone", func() error { return c.IsState("n3", "removed") })
	c.Eventually("every replica knows", func() error {
		for _, n := range c.Nodes {
			if !realtime.CoreOf(n).IsRemoved(gone.RaftID()) {
				return fmt.Errorf("%s does not know of the removal", n.NodeID())
			}
		}
		return nil
	})
	before := realtime.CoreOf(c.Nodes[0]).Router.Members()
	dir.Join = []string{c.Nodes[0].GossipAddr()}
	dir.Logger = slog.New(slog.DiscardHandler)
	back, err := node.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer back.Close()
	for _, n := range c.Nodes {
		if err := n.AdmitPeer(back.RaftID(), "n3"); err == nil || !strings.Contains(err.Error(), "was removed from the cluster and cannot rejoin") {
			t.Errorf("%s admits the removed node: %v", n.NodeID(), err)
		}
		if err := n.AdmitPeer(back.RaftID()+1, "n3"); err == nil {
			t.Errorf("%s admits another node with its ID", n.NodeID())
		}
		if back.RaftID() > n.RaftID() {
			continue // only the node with the smaller ID dials, and the members no longer do
		}
		c.Eventually("its handshake is refused", func() error {
			text := log.String()
			for _, want := range []string{"peer connection refused", "layer=L5", "node_id=n3", "was removed from the cluster and cannot rejoin"} {
				if !strings.Contains(text, want) {
					return fmt.Errorf("no %q in the log", want)
				}
			}
			return nil
		})
	}
	if got := realtime.CoreOf(c.Nodes[0]).Router.Members(); !slices.Equal(got, before) {
		t.Fatalf("nodes %v, before %v", got, before)
	}
	if realtime.CoreOf(c.Nodes[0]).Peers.Up(back.RaftID()) || realtime.CoreOf(c.Nodes[1]).Peers.Up(back.RaftID()) {
		t.Fatal("a removed node has a connection")
	}
}
