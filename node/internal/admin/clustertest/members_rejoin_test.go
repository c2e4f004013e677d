//go:build integration

package clustertest_test

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/cluster/bootstrap"
	"github.com/quorate/quorate/node/internal/files"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// pods returns the options of a secure cluster whose nodes may rejoin. The function edit may be nil.
func pods(nodes int, edit func(*node.Config)) nodetest.Options {
	return nodetest.Options{Nodes: nodes, Shards: 2, Secure: true, Config: func(cfg *node.Config) {
		cfg.Rejoin, cfg.Join = true, append(cfg.Join, cfg.GossipListener.Addr().String())
		if edit != nil {
			edit(cfg)
		}
	}}
}

// loseDisk restarts nodes with empty disks.
func loseDisk(nodes ...*nodetest.Node) {
	for _, n := range nodes {
		n.Kill()
		n.FS = vfs.NewMem()
	}
	for _, n := range nodes {
		n.Restart()
	}
}

// move gives a stopped node another address.
func move(c *nodetest.Cluster, n *nodetest.Node) {
	old := n.Host.IP()
	n.Host = c.NewHost()
	n.URL = strings.Replace(n.URL, old, n.Host.IP(), 1)
}

func probe(n *nodetest.Node) error {
	if status, body := n.Fetch("GET", "/readyz", "", ""); status != http.StatusOK {
		return errors.New(body)
	}
	return nil
}

func expectExit(c *nodetest.Cluster, n *nodetest.Node, texts ...string) {
	c.T().Helper()
	select {
	case err := <-n.Fatal():
		for _, text := range texts {
			if !strings.Contains(err.Error(), text) {
				c.T().Errorf("%q lacks %q", err, text)
			}
		}
	case <-time.After(time.Minute):
		c.T().Fatalf("%s did not stop with %q", n.ID, texts)
	}
	n.MayFail = true
	n.Stop()
}

func TestRejoinAfterLostDisk(t *testing.T) {
	nodetest.Run(t, pods(3, nil), func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		ids := writeEveryShard(c)
		for i, n := range []*nodetest.Node{c.Nodes[0], c.Nodes[1], c.Nodes[2], c.Nodes[0]} { // in the end, no founder is left
			old := n.Router().ID
			if n.Kill(); i%2 == 0 {
				move(c, n)
			}
			loseDisk(n)
			c.Admin = c.Client(client.Config{Patience: time.Minute})
			c.Eventually(n.ID+" to be ready", func() error { return probe(n) })
			r := n.Router()
			if r.ID.ClusterID != old.ClusterID || r.ID.RaftID == old.RaftID || !r.IsRemoved(old.RaftID) || len(r.Store.Shards()) != 3 {
				t.Fatalf("was %+v, is %+v with shards %v", old, r.ID, r.Store.Shards())
			}
			ids = append(ids, writeEveryShard(c)...)
		}
		awaitReplication(c, api.ReplicationStatus{Factor: 3, Survives: 1})
		expectTasks(c, ids)
		c.VerifyLedgers()
	})
}

// A member that was down during a replacement must accept the new node as its leader.
func TestRejoinWhileAnotherNodeIsDown(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	nodetest.Run(t, pods(5, nil), func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		mustSetFactor(c, 5)
		awaitReplication(c, api.ReplicationStatus{Factor: 5, Survives: 2})
		c.AwaitPlacement()
		lost, down := c.Leader(0), c.Follower(0)
		down.Kill()
		loseDisk(lost)
		c.Eventually("the replacement", func() error { return probe(lost) })
		c.TransferLeader(0, lost)
		down.Restart()
		c.Eventually("the returning node", func() error { return probe(down) })
		awaitReplication(c, api.ReplicationStatus{Factor: 5, Survives: 2})
	})
}

func TestRejoinNeverReplacesALiveNode(t *testing.T) {
	nodetest.Run(t, pods(3, func(cfg *node.Config) {
		if cfg.NodeID > "n3" {
			cfg.NodeID = "n2"
		}
	}), func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		n1, n2, n3 := c.Nodes[0], c.Nodes[1], c.Nodes[2]
		expectExit(c, c.StartNode(), "node n2 is running")

		c.Cut(n2.Host, n1.Host) // n3 still reaches it
		c.Advance(15 * time.Second)
		twin := c.StartNode()
		twin.MayFail = true
		c.Advance(30 * time.Second)
		if n3.Router().IsRemoved(n2.Router().ID.RaftID) {
			t.Fatal("a node that a member reaches was replaced")
		}
		twin.Stop()

		c.Cut(n2.Host, n3.Host) // now it cannot be told from a dead node
		twin = c.StartNode()
		c.Cut(n2.Host, twin.Host)
		c.Eventually("the replacement", func() error { return probe(twin) })
		c.Heal()
		expectExit(c, n2, "was removed")
		awaitReplication(c, api.ReplicationStatus{Factor: 3, Survives: 1})
	})
}

// Without a quorum, empty nodes neither replace members nor bootstrap, however long the survivors are silent.
func TestLostMajorityFormsNoSecondCluster(t *testing.T) {
	nodetest.Run(t, pods(3, nil), func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		survivor := c.Nodes[2]
		survivor.Stop()
		loseDisk(c.Nodes[:2]...)
		c.StartNode() // three empty nodes now see each other
		for _, reason := range []string{"not_formed", "replicas on n1 (unreachable), n2 (unreachable), n3"} {
			c.Advance(30 * time.Second)
			for _, n := range c.Running(survivor) {
				if err := probe(n); n.Router() != nil || err == nil || !strings.Contains(err.Error(), reason) {
					t.Fatalf("%s: want %q, got %v", n.ID, reason, err)
				}
			}
			survivor.Restart()
		}
	})
}

func TestRejoinKeepsAReplicaThatAShardNeeds(t *testing.T) {
	o := pods(5, func(cfg *node.Config) { cfg.RepairAfter = -1 })
	o.Shards = 1
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		awaitReplication(c, api.ReplicationStatus{Factor: 3, Survives: 1})
		c.AwaitPlacement()
		ids := writeEveryShard(c)
		var holders []*nodetest.Node
		for _, n := range c.Nodes {
			if p, _ := n.Router().Placement(1); slices.Contains(p.Voters, n.Router().ID.RaftID) {
				holders = append(holders, n)
			}
		}
		holders[1].Stop()
		loseDisk(holders[0])
		c.Advance(30 * time.Second)
		if err := probe(holders[0]); err == nil || !strings.Contains(err.Error(), "shard 1 has no quorum") {
			t.Fatalf("got %v", err)
		}
		holders[1].Restart()
		c.Eventually("the replacement", func() error { return probe(holders[0]) })
		expectTasks(c, ids)
	})
}

func TestWrongKeyIsNamed(t *testing.T) {
	var first, override []byte
	nodetest.Run(t, pods(3, func(cfg *node.Config) {
		if first == nil {
			first = cfg.ClusterKey
		}
		if override != nil {
			cfg.ClusterKey = override
		}
	}), func(t *testing.T, c *nodetest.Cluster) {
		gateway := c.StartNode()
		c.AwaitMembership(gateway, api.NotAdmitted)
		gateway.Stop()
		c.RotateKey()
		r, err := c.Admin.KeyRotation(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		c.Advance(2 * time.Second) // all nodes drop the old key
		n := c.Nodes[0]
		override = first
		loseDisk(n)
		gateway.Restart()
		expectExit(c, n, "cluster key "+r.Before+" is outdated", "uses "+r.Authority)
		expectExit(c, gateway, "is outdated")
		override = node.NewClusterKey()
		n.Restart()
		expectExit(c, n, "wrong cluster key", "uses "+r.Authority)
		override = nil
		n.Restart()
		gateway.Restart()
		c.Eventually("the replacement", func() error { return probe(n) })
		c.AwaitMembership(gateway, api.NotAdmitted)
	})
}

// Without Rejoin, only an operator can give a node ID to another data directory.
func TestNodeIDIsReusedOnlyOnRequest(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		n := c.Nodes[2]
		loseDisk(n)
		expectExit(c, n, "node_id_taken", "--rejoin")
		c.RemoveNode(n)
		c.ExpectCode("node_removed", nodetest.Err(c.Admin.AddNode(t.Context(), n.ID, "")))
		if _, err := c.Admin.ReadmitNode(t.Context(), n.ID, ""); err != nil {
			t.Fatal(err)
		}
		n.Restart()
		c.AwaitMembership(n, "member")
		awaitReplication(c, api.ReplicationStatus{Factor: 3, Survives: 1})
	})
}

// The node with the lower raft ID dials, so a new node must not rely on the founders' first addresses.
func TestJoinAfterFoundersMoved(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		for _, n := range c.Nodes {
			n.Stop()
			move(c, n)
		}
		c.RestartAll()
		n := c.StartNode()
		n.Stop()
		n.FS = vfs.NewMem()
		disk := files.FS{FS: n.FS}
		if err := errors.Join(disk.MkdirAll(nodetest.DataDir), bootstrap.Identity{NodeID: n.ID, RaftID: 1, Cluster: "quorate"}.Save(disk, nodetest.DataDir)); err != nil {
			t.Fatal(err)
		}
		n.Restart()
		c.Advance(3 * time.Second) // gossip settles before the admission
		if _, err := c.Leader(0).AddNode(t.Context(), n.ID, "", "test"); err != nil {
			t.Fatal(err)
		}
		c.AwaitMembership(n, "member")
	})
}

func TestFirstTokenStaysRevoked(t *testing.T) {
	file := node.NewFirstToken()
	nodetest.Run(t, pods(3, func(cfg *node.Config) { cfg.FirstToken = file }), func(t *testing.T, c *nodetest.Cluster) {
		first := c.Client(client.Config{Token: string(bytes.TrimSpace(file))})
		list, err := first.Tokens(t.Context())
		if err != nil || len(list.Tokens) != 2 {
			t.Fatalf("got %+v, %v", list, err)
		}
		for _, x := range list.Tokens { // all of them, so that the cluster looks new
			if err := c.Leader(0).RevokeToken(t.Context(), x.ID, "test"); err != nil {
				t.Fatal(err)
			}
		}
		c.RestartAll()
		c.Eventually("all nodes to offer the token", func() error {
			if n := strings.Count(c.Log(), "--first-token has no effect"); n != len(c.Nodes) {
				return fmt.Errorf("%d have", n)
			}
			return nil
		})
		if list, err := c.Leader(0).Tokens(t.Context()); err != nil || len(list.Tokens) != 0 {
			t.Errorf("got %+v, %v", list, err)
		}
	})
}

func TestUnattendedSettingsAreChecked(t *testing.T) {
	for want, cfg := range map[string]node.Config{
		"--rejoin needs --cluster-key":        {Rejoin: true, NodeID: "n1", Join: []string{"n2"}},
		"--rejoin needs --node-id and --join": {Rejoin: true, ClusterKey: node.NewClusterKey()},
		"keygen --first-token":                {FirstToken: []byte{}},
		"not a Quorate token":                 {FirstToken: node.NewFirstToken()[:20]},
	} {
		cfg.DataDir, cfg.FS = nodetest.DataDir, vfs.NewMem()
		if _, err := node.Open(cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, got %v", want, err)
		}
	}
}
