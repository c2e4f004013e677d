//go:build e2e

package chaos

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/chaos/proc"
)

// TestDiskFullRestarts checks that a node with the disk policy prune outlives a disk that another program fills, and
// serves again without a supervisor once there is space.
func TestDiskFullRestarts(t *testing.T) {
	t.Parallel()
	disk := smallFS(t)
	if disk == "" {
		t.Log("skipped: mounting a file system requires root")
		return
	}
	c, err := proc.New(proc.Config{Binary: binary(t), Dir: t.TempDir(), Args: []string{"--preset", "edge", "--disk-policy", "prune"}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	small := c.Nodes()[0]
	small.Data = filepath.Join(disk, "data")
	for _, n := range c.Nodes() {
		startNode(t, n)
	}
	if err := c.AwaitFormed(t.Context()); err != nil {
		t.Fatal(err)
	}
	u := newUnderLoad(t, c)
	u.begin(t, u.nodes)

	ballast := filepath.Join(disk, "ballast")
	await(t, "the node waits for space", func(ctx context.Context) (bool, error) {
		fill(t, ballast, 0)
		growLog(ctx, u.nodes[1])
		return strings.Contains(string(proc.LogTail(small.Log(), 1<<16)), "restarts when there is space"), nil
	})
	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	probe := newProber(t, u.nodes[0])
	probe.submit()
	probe.complete()
	u.end(t, &members{t: t}, c.Nodes())
}
