package nodetest

import (
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/backup"
)

// Backup writes a backup to a temporary file on the real disk and returns its path.
func (c *Cluster) Backup() string {
	c.t.Helper()
	path, _, err := backup.Write(c.t.Context(), c.Admin, c.t.TempDir(), time.Now())
	c.check(err)
	return path
}

// Export copies a stopped node's data directory to the real disk and returns
// its path, for node.RestoreConfig.Survivor.
func (n *Node) Export() string {
	n.c.t.Helper()
	dir := n.c.t.TempDir()
	_, err := vfs.Clone(n.FS, vfs.Default, DataDir, dir)
	n.c.check(err)
	return dir
}

// Restore kills all nodes and replaces them with a restored cluster on the same
// addresses, so that clients reconnect. members defaults to all nodes. It sets
// DataDir, Members and Now of cfg.
func (c *Cluster) Restore(cfg node.RestoreConfig, members ...*Node) node.Restored {
	c.t.Helper()
	cfg.DataDir, cfg.Members, cfg.Now = c.t.TempDir(), nil, time.Now()
	for _, n := range c.Nodes {
		n.Kill()
	}
	if len(members) == 0 {
		members = c.Nodes
	}
	for _, n := range members {
		cfg.Members = append(cfg.Members, node.RestoreMember{NodeID: n.ID, PeerAddr: n.addr(api.PeerPort)})
	}
	restored, err := node.Restore(c.t.Context(), cfg)
	c.check(err)
	for i, n := range members {
		n.loadDisk(vfs.Default, restored.Nodes[i].DataDir)
		n.Restart()
	}
	c.AwaitReady()
	return restored
}
