//go:build e2e

package chaos

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/chaos/proc"
)

// newCluster prepares nodes that all know of each other.
func newCluster(t *testing.T, nodes, expect int) *proc.Cluster {
	t.Helper()
	c, err := proc.New(proc.Config{Binary: binary(t), Dir: t.TempDir(), Nodes: nodes, Expect: expect})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func startNode(t *testing.T, n *proc.Node) {
	t.Helper()
	if err := n.Start(); err != nil {
		t.Fatal(err)
	}
}

// TestFourNodesFormOneCluster starts one more node than bootstrap expects, in several orders. The
// late node must join the existing cluster.
func TestFourNodesFormOneCluster(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name  string
		order []int
		gap   time.Duration
	}{
		{"at once", []int{0, 1, 2, 3}, 0},
		{"backwards", []int{3, 2, 1, 0}, 0},
		{"one after the other", []int{2, 0, 3, 1}, 150 * time.Millisecond},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := newCluster(t, 4, 3)
			for _, i := range tc.order {
				startNode(t, c.Nodes()[i])
				pause(t.Context(), tc.gap)
			}
			if err := c.AwaitFormed(t.Context()); err != nil { // one cluster ID for all
				t.Fatal(err)
			}
			v, err := c.Nodes()[0].View(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			for _, s := range v.Shards {
				if len(s.Voters) != 3 {
					t.Errorf("shard %d has voters %v, want three", s.Shard, s.Voters)
				}
			}
		})
	}
}

// expectRejected waits for a node's process to exit and checks that it logged the reasons.
func expectRejected(t *testing.T, n *proc.Node, reasons ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), eventWait)
	defer cancel()
	code, err := n.Process().Wait(ctx)
	log := string(proc.LogTail(n.Log(), 4096))
	if err != nil {
		t.Fatalf("%s did not exit: %v; its log ends:\n%s", n.ID, err, log)
	}
	if code != 1 {
		t.Errorf("%s exited with code %d, want 1", n.ID, code)
	}
	for _, r := range reasons {
		if !strings.Contains(strings.ToLower(log), r) {
			t.Errorf("%s did not log %q; its log ends:\n%s", n.ID, r, log)
		}
	}
}

// startThreeNodes returns a cluster of three running nodes.
func startThreeNodes(t *testing.T) *proc.Cluster {
	t.Helper()
	c := newCluster(t, 3, 3)
	for _, n := range c.Nodes() {
		startNode(t, n)
	}
	if err := c.AwaitFormed(t.Context()); err != nil {
		t.Fatal(err)
	}
	return c
}

// TestMisconfiguredNodesAreRejected starts misconfigured nodes next to a formed cluster. Each must be rejected and leave
// the cluster unchanged.
func TestMisconfiguredNodesAreRejected(t *testing.T) {
	t.Parallel()
	c := startThreeNodes(t)
	join := []string{c.Nodes()[0].Gossip, c.Nodes()[1].Gossip}
	before, err := c.Nodes()[0].View(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Run("another cluster's name", func(t *testing.T) {
		n := c.Nodes()[2]
		n.Kill()
		n.Cluster = "elsewhere"
		startNode(t, n)
		expectRejected(t, n, "cluster", "elsewhere", c.Name())
		n.Cluster = ""
		restartNode(t, n)
	})
	t.Run("data directory held by another process", func(t *testing.T) {
		other := newCluster(t, 1, 1).Nodes()[0]
		other.Data, other.ID = c.Nodes()[0].Data, c.Nodes()[0].ID
		startNode(t, other)
		expectRejected(t, other, "data directory", "another process")
	})
	t.Run("node ID in use", func(t *testing.T) {
		twin := newCluster(t, 1, 3).Nodes()[0]
		twin.ID, twin.Join = "n1", join
		startNode(t, twin)
		expectRejected(t, twin, "n1")
	})
	t.Run("node ID reused with an empty directory", func(t *testing.T) {
		n := c.Nodes()[2]
		n.Kill()
		data := n.Data
		n.Data = t.TempDir()
		startNode(t, n)
		expectRejected(t, n, "n3")
		n.Data = data
		restartNode(t, n)
	})
	t.Run("data directory of another cluster", func(t *testing.T) { foreignDirectory(t, join) })
	t.Run("new node with another cluster's name", func(t *testing.T) { wrongClusterName(t, join) })

	after, err := c.Nodes()[0].View(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if after.ClusterID != before.ClusterID || len(after.Nodes) != len(before.Nodes) {
		t.Errorf("the cluster is now %s with %d nodes, want %s with %d", after.ClusterID, len(after.Nodes), before.ClusterID, len(before.Nodes))
	}
}

// foreignDirectory tries to join a node whose data belongs to another cluster.
func foreignDirectory(t *testing.T, join []string) {
	foreign := newCluster(t, 1, 1)
	f := foreign.Nodes()[0]
	f.ID = "n9"
	startNode(t, f)
	if err := foreign.AwaitFormed(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := f.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	f.Join = join
	startNode(t, f)
	expectRejected(t, f, "cluster")
}

// wrongClusterName tries to join a new node with another cluster name. The node logs the reason and exits
// once all its seeds have rejected it.
func wrongClusterName(t *testing.T, join []string) {
	n := newCluster(t, 1, 3).Nodes()[0]
	n.ID, n.Cluster, n.Join = "n9", "elsewhere", join
	startNode(t, n)
	expectRejected(t, n, "same cluster", "elsewhere", "--cluster")
}

// restartNode restarts a node unchanged and waits until it is ready.
func restartNode(t *testing.T, n *proc.Node) {
	t.Helper()
	if err := n.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// TestDamagedIdentityIsRejected checks that an unreadable identity without a spare copy is not treated as a missing one.
func TestDamagedIdentityIsRejected(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, 1)
	n := c.Nodes()[0]
	startNode(t, n)
	if err := c.AwaitFormed(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := n.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(n.Data + "/repair"); err != nil {
		t.Fatal(err)
	}
	path := n.Data + "/identity.json"
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	b[len(b)/2] ^= 1
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
	startNode(t, n)
	expectRejected(t, n, "identity")
	if now, err := os.ReadFile(path); err != nil || string(now) != string(b) {
		t.Errorf("the damaged file was modified: %v", err)
	}
}
