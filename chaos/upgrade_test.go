//go:build e2e

package chaos

import (
	"bytes"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/chaos/internal/releases"
	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/backup"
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
		if testing.Short() {
			t.Skip("builds two older releases")
		}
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

// While the format is held, the latest release takes over again with the data that this build wrote, and
// restores its backups.
func TestUpgradeRollsBackWhileHeld(t *testing.T) {
	t.Parallel()
	old := releases.All[len(releases.All)-1]
	p := populate(t, proc.Config{Binary: old.Binary(t), Env: []string{fmt.Sprint("QUORATE_HOLD_FORMAT=", old.Format)}})
	deploy := func(name, program string) {
		for _, n := range p.Nodes() {
			n.Kill()
			n.Binary = program
			if err := errors.Join(n.Start(), n.AwaitReady(t.Context())); err != nil {
				t.Fatal(err)
			}
			p.submit(name + n.ID)
		}
	}
	deploy("new", binary(t))
	file, _, err := backup.Write(t.Context(), p.cl, t.TempDir(), time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if _, errs, ok := p.run("restore", file, "--data-dir", t.TempDir()); !ok {
		t.Errorf("the older release cannot restore the backup: %s", errs)
	}
	deploy("old", old.Binary(t))
	for id, spec := range p.specs {
		if v, err := p.cl.Submit(t.Context(), spec); err != nil || v.TaskID != id || p.done[id] != (v.State == "completed") {
			t.Errorf("task %s after the rollback: %+v, %v", id, v, err)
		}
	}
}
