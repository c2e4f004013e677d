//go:build integration

package clustertest_test

import (
	"slices"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestDoctorHasACodeForOmittedPayloads(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	dir := t.TempDir()
	o := scheduled(dir, 1)
	o.Shards = 1
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		expectCode := func(want bool) {
			t.Helper()
			d, err := c.Admin.Doctor(t.Context())
			must(t, err)
			got := slices.ContainsFunc(d.Checks, func(x api.DoctorCheck) bool { return x.Code == api.CheckCodeBackupOmitsPayloads })
			if got != want {
				t.Errorf("a check has the code: %t, want %t: %+v", got, want, d.Checks)
			}
		}
		awaitFiles(c, dir, "1")
		submitLarge(c, 9)
		awaitFiles(c, dir, "1 2")
		expectCode(false)
		n.Stop()
		damageFile(t, n, "state/*.sst", "flip")
		n.Restart()
		awaitFiles(c, dir, "2 3")
		awaitFiles(c, dir, "2 3 4")
		expectCode(true)
	})
}
