//go:build e2e

package e2etest_test

import (
	"path/filepath"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/files"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// leaseAndReadCrashFlag leases a task through the first node, and returns whether that node still expects a boot loop.
func leaseAndReadCrashFlag(c *realtime.Cluster) bool {
	n := c.Nodes[0]
	c.Register(n, "a", "x:y")
	c.Submit(n, api.TaskSpec{Action: "x", Target: "y"})
	c.Lease(n, "a", 5)
	return realtime.CoreOf(n).Agents.Dispatcher.Crashed.Load()
}

func TestNewDataDirectoryIsNoCrash(t *testing.T) {
	t.Parallel()
	c := realtime.Start(t, 1, realtime.Single)
	if leaseAndReadCrashFlag(c) {
		t.Error("a new node assumes a crash")
	}
	var saved *lease.SavedLeases
	if err := (files.FS{}).ReadJSON(filepath.Join(c.Dir, "n1", lease.SavedLeasesFile), &saved); err != nil || saved == nil || saved.Stopped {
		t.Errorf("the lease file has %+v (%v), want a file that would show a crash", saved, err)
	}
}

func TestPeersClearTheCrashFlag(t *testing.T) {
	t.Parallel()
	c := realtime.Start(t, 3, nil)
	leaseAndReadCrashFlag(c) // the lease file has been read after this
	realtime.CoreOf(c.Nodes[0]).Agents.Dispatcher.Crashed.Store(true)
	if leaseAndReadCrashFlag(c) {
		t.Error("a node with peers keeps the flag")
	}
}
