package chaos

import (
	"bytes"
	"testing"

	"github.com/quorate/quorate/chaos/internal/releases"
	"github.com/quorate/quorate/chaos/proc"
)

// TestRollingUpgrade upgrades nodes from the first and the latest release one at a time under load, killing leaders
// in between. Three builds briefly run side by side. Nothing may be lost or repeated, and every
// shard must end on the newest format. Tasks with affinity and large payloads follow.
func TestRollingUpgrade(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	first, last := releases.All[0], releases.All[len(releases.All)-1]
	later := release{binary: last.Binary(t), format: last.Format}
	rep, err := Run(t.Context(), RunConfig{Binary: binary(t), From: first.Binary(t), later: later, Seed: *seedFlag, Out: &out})
	if err != nil {
		t.Fatalf("%v\n%s", err, out.String())
	}
	t.Logf("\n%s", out.String())
	if rep.Faults["upgrade"] != proc.DefaultNodes || rep.Completed == 0 || rep.Effects == 0 || rep.Raised == 0 ||
		rep.LaneSteals == 0 || rep.Exercised["large tasks read back"] == 0 {
		t.Errorf("%+v", rep)
	}
}
