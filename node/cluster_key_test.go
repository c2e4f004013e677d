//go:build e2e

package node_test

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/auth/security"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// Nodes that share a cluster key form a cluster. Each stores the key and prefers it to a different
// one that is configured later. A node without the key cannot join and logs why.
func TestClusterKey(t *testing.T) {
	t.Parallel()
	key := node.NewClusterKey()
	var log realtime.SyncBuffer
	var configs []node.Config
	c := realtime.Start(t, 3, func(cfg *node.Config) {
		cfg.ClusterKey, cfg.Logger = key, slog.New(slog.NewTextHandler(&log, nil))
		configs = append(configs, *cfg)
	})
	c.Register(c.Nodes[0], "a", "do:it")
	id := c.Submit(c.Nodes[1], api.TaskSpec{Action: "do", Target: "it"})
	if v := c.Settle(c.Nodes[0], "a", c.Lease(c.Nodes[0], "a", 10), "complete"); v.Error != nil {
		t.Fatalf("%+v", v.Error)
	}
	if x := c.Task(c.Nodes[2], id); x.State != "completed" {
		t.Errorf("%+v", x)
	}
	kept := filepath.Join(configs[2].DataDir, security.KeyFile)
	if st, err := os.Stat(kept); err != nil || st.Mode().Perm() != 0o600 {
		t.Errorf("the copy: %v, %v", st, err)
	}

	if err := c.Nodes[2].Close(); err != nil {
		t.Fatal(err)
	}
	again := configs[2]
	again.ClusterKey = node.NewClusterKey() // a wrong key; the stored one wins
	n, err := node.Open(again)
	if err != nil {
		t.Fatal(err)
	}
	c.Nodes[2] = n
	c.Eventually("it is a member again", n.Ready)
	if !strings.Contains(log.String(), "is not this cluster's") {
		t.Error("the wrong key was not logged")
	}

	var outside realtime.SyncBuffer
	stranger, err := node.Open(node.Config{DataDir: t.TempDir(), NodeID: "n9", Cluster: again.Cluster, BootstrapExpect: 1, APIAddr: "127.0.0.1:0", PeerAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0",
		Join: []string{c.Nodes[0].GossipAddr()}, Logger: slog.New(slog.NewTextHandler(&outside, nil))})
	if err != nil {
		t.Fatal(err)
	}
	defer stranger.Close()
	c.Eventually("a log message about encrypted gossip", func() error {
		if s := outside.String(); !strings.Contains(s, "encrypt") {
			return errors.New(s)
		}
		return nil
	})
	if stranger.Ready() == nil {
		t.Error("the node without the key formed its own cluster")
	}
	if strings.Contains(log.String()+outside.String(), string(bytes.TrimSpace(key))[30:40]) {
		t.Error("the key is in the log")
	}
}

// With a cluster key, a node joins through the peer port and needs no API.
func TestJoinWithKey(t *testing.T) {
	t.Parallel()
	key := node.NewClusterKey()
	c := realtime.Start(t, 3, func(cfg *node.Config) { realtime.QuickHealth(cfg); cfg.ClusterKey = key })
	for _, n := range c.Nodes {
		if err := n.CloseAPIServer(); err != nil {
			t.Fatal(err)
		}
	}
	cfg := node.Config{DataDir: filepath.Join(c.Dir, "n4"), NodeID: "n4", Cluster: c.Name(), ClusterKey: key, APIAddr: "127.0.0.1:0", PeerAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0",
		Join: []string{c.Nodes[0].GossipAddr()}, Logger: realtime.MemberLogger(t)}
	realtime.QuickHealth(&cfg)
	n, err := node.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	c.Nodes = append(c.Nodes, n)
	c.Eventually("the join to be refused", func() error {
		if s := n.JoinBlockedReason(); s == nil || !strings.Contains(*s, "admit") {
			return errors.New("not yet")
		}
		return nil
	})
	c.Eventually("it is admitted", func() error {
		_, err := c.Nodes[0].AddNode(t.Context(), "n4", "", "ann")
		return err
	})
	c.Eventually("it is a member", n.Ready)
}

// A rolling restart adds a key to a cluster that had none, and keeps its data.
func TestClusterGetsAKey(t *testing.T) {
	t.Parallel()
	key := node.NewClusterKey()
	var configs []node.Config
	c := realtime.Start(t, 3, func(cfg *node.Config) { configs = append(configs, *cfg) })
	before := c.Submit(c.Nodes[0], api.TaskSpec{Action: "do", Target: "it"})
	for i := range c.Nodes {
		if err := c.Nodes[i].Close(); err != nil {
			t.Fatal(err)
		}
		configs[i].ClusterKey = key
		for k, n := range c.Nodes {
			if k != i {
				configs[i].Join = append(configs[i].Join, n.GossipAddr())
			}
		}
		n, err := node.Open(configs[i])
		if err != nil {
			t.Fatal(err)
		}
		c.Nodes[i] = n
		if i == 1 { // the first node was waiting for a quorum
			c.Eventually("two nodes with the key to be ready", func() error { return errors.Join(c.Nodes[0].Ready(), c.Nodes[1].Ready()) })
		}
	}
	c.Eventually("all are ready", func() error { return errors.Join(c.Nodes[0].Ready(), c.Nodes[1].Ready(), c.Nodes[2].Ready()) })
	if x := c.Task(c.Nodes[2], before); x.State != "ready" {
		t.Errorf("%+v", x)
	}
}
