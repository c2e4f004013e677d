//go:build e2e

package chaos

import (
	"os"
	"testing"

	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/client"
)

// TestLostDisk wipes a node's disk under load. The node cannot rejoin under its old ID. A new node
// replaces it at the same addresses and catches up from snapshots, and no acknowledged data is
// lost.
func TestLostDisk(t *testing.T) {
	t.Parallel()
	c := startThreeNodes(t)
	u := newUnderLoad(t, c)
	cl, err := client.New(client.Config{URLs: c.URLs(), Patience: eventWait})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	m := &members{t, cl}
	m.awaitSettled()

	u.begin(t, u.nodes[:2])
	m.replaceLost(c.Nodes()[2])
	u.end(t, m, c.Nodes())
}

// replaceLost kills n, wipes its disk and replaces it with a new node.
func (m *members) replaceLost(n *proc.Node) {
	t := m.t
	lost := n.ID
	n.Kill()
	if err := os.RemoveAll(n.Data); err != nil {
		t.Fatal(err)
	}
	startNode(t, n) // as an operator unaware of the loss would
	expectRejected(t, n, lost, "quorate node remove "+lost, "quorate node add")
	if _, err := m.cl.ChangeNode(t.Context(), lost, "remove"); err != nil {
		t.Fatal(err)
	}
	m.awaitState(lost, "removed")
	n.ID, n.Data = "n4", t.TempDir()
	if _, err := m.cl.AddNode(t.Context(), n.ID, n.Peer); err != nil {
		t.Fatal(err)
	}
	startNode(t, n)
	m.awaitState(n.ID, "member")
	m.awaitSettled()
}
