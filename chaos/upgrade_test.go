package chaos

import (
	"bytes"
	"testing"

	"github.com/quorate/quorate/chaos/internal/releases"
	"github.com/quorate/quorate/chaos/proc"
)

// TestRollingUpgrade upgrades nodes one at a time under load, killing leaders in between. Nothing may be
// lost or repeated, and every shard must end on the newest format. Tasks with affinity and large
// payloads follow.
func TestRollingUpgrade(t *testing.T) {
	t.Parallel()
	t.Run("latest", func(t *testing.T) {
		t.Parallel()
		checkUpgrade(t, RunConfig{From: releases.All[len(releases.All)-1].Binary(t)})
	})
	// The first release, the last one of format 2 and this build briefly run side by side.
	t.Run("older", func(t *testing.T) {
		t.Parallel()
		first, later := releases.All[0], releases.All[2]
		checkUpgrade(t, RunConfig{From: first.Binary(t), later: release{binary: later.Binary(t), format: later.Format}})
	})
}

func checkUpgrade(t *testing.T, cfg RunConfig) {
	var out bytes.Buffer
	cfg.Binary, cfg.Seed, cfg.Out = binary(t), *seedFlag, &out
	rep, err := Run(t.Context(), cfg)
	if err != nil {
		t.Fatalf("%v\n%s", err, out.String())
	}
	t.Logf("\n%s", out.String())
	if rep.Faults["upgrade"] != proc.DefaultNodes || rep.Completed == 0 || rep.Effects == 0 || rep.Raised == 0 ||
		rep.LaneSteals == 0 || rep.Exercised["large tasks read back"] == 0 {
		t.Errorf("%+v", rep)
	}
}
