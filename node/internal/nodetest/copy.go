package nodetest

import (
	"strings"
	"testing/synctest"
)

// Copy returns a stopped node on a new host, with a snapshot of this node's disk.
func (n *Node) Copy() *Node {
	n.c.t.Helper()
	clone := &Node{Host: n.c.NewHost(), ID: n.ID, c: n.c}
	clone.URL = strings.Replace(n.URL, n.Host.IP(), clone.Host.IP(), 1)
	synctest.Wait() // no goroutine writes while the disk is copied
	clone.loadDisk(n.FS, DataDir)
	n.c.Nodes = append(n.c.Nodes, clone)
	return clone
}
