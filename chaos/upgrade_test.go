package chaos

import (
	"bytes"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/ledger"
)

// A cluster may be upgraded from these builds, by commit.
const (
	earlierRelease = "5c1d095" // reads ledger.Format1
	laterRelease   = "2074e12" // reads ledger.Format2
)

// TestRollingUpgrade upgrades nodes from released builds one at a time under load, killing leaders
// in between. Three builds briefly run side by side. Nothing may be lost or repeated, and every
// shard must end on the newest format.
func TestRollingUpgrade(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	later := release{binary: released(t, laterRelease), format: ledger.Format2}
	rep, err := Run(t.Context(), RunConfig{Binary: binary(t), From: released(t, earlierRelease), later: later, Seed: *seedFlag, Out: &out})
	if err != nil {
		t.Fatalf("%v\n%s", err, out.String())
	}
	t.Logf("\n%s", out.String())
	if rep.Faults["upgrade"] != proc.DefaultNodes || rep.Completed == 0 || rep.Effects == 0 || rep.Raised == 0 {
		t.Errorf("%+v", rep)
	}
}

// released builds a released commit out of this repository's history.
func released(t *testing.T, commit string) string {
	t.Helper()
	if out, err := exec.Command("git", "cat-file", "-e", commit+"^{commit}").CombinedOutput(); err != nil {
		// A source archive has no history to build a release from.
		t.Skipf("needs a clone with its history, for it builds %s: %v %s", commit, err, out)
	}
	dir := t.TempDir()
	archive := filepath.Join(dir, "source.tar")
	for _, cmd := range []*exec.Cmd{
		exec.Command("git", "-C", "..", "archive", "-o", archive, commit),
		exec.Command("tar", "-xf", archive, "-C", dir),
		exec.Command("go", "build", "-trimpath", "-buildvcs=false", "-o", filepath.Join(dir, "released"), "./cmd/quorate"),
	} {
		if cmd.Args[0] == "go" {
			cmd.Dir = dir
		}
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", cmd.Args, err, out)
		}
	}
	return filepath.Join(dir, "released")
}
