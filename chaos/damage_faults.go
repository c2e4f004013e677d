package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/quorate/quorate/chaos/internal/faultdisk"
	"github.com/quorate/quorate/chaos/internal/oracle"
	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/chaos/wire"
)

const (
	// repairWait allows for a scrub, a copy of every shard and another scrub on a heavily loaded machine.
	repairWait = 5 * time.Minute
	// maxRepairExits is how often a node may exit over one damaged file before that counts as a restart loop.
	maxRepairExits = 3
	// setAsidePattern matches the directories in which a node keeps damaged data. It never reads them again.
	setAsidePattern = "damaged*"
	// A node replaces its data at most maxRepairs times a day, and counts them in repairHistory.
	maxRepairs    = 3
	repairHistory = "repair/history.json"
)

// withRepairsLeft returns the first member from the i-th on that is sure to be below its limit of repairs, or else i.
func (n *nemesis) withRepairsLeft(i int) int {
	for step := range n.ids {
		k := (i + step) % len(n.ids)
		if n.damaged[n.ids[k]] < maxRepairs && (k > 0 || !n.cfg.Spare) {
			return k
		}
	}
	return i
}

// countDamage counts a damaged file of a stopped node. A long run has more of them than a node tolerates in a day.
func (n *nemesis) countDamage(v *proc.Node) error {
	n.damaged[v.ID]++
	if n.damaged[v.ID] <= maxRepairs {
		return nil
	}
	n.damaged[v.ID] = 1
	n.progress.Printf("      clearing the repair history of %s, as if a day had passed", v.ID)
	return errors.Join(os.RemoveAll(filepath.Join(v.Data, repairHistory)), n.processes.syncVolume(v.ID))
}

// damageFile kills the i-th member and damages one of its files. Its peers are healthy, so it must recover with no
// more help than a service manager gives.
func (n *nemesis) damageFile(ctx context.Context, f fault, i int) error {
	v, rng := n.cluster.Node(n.ids[i]), rand.New(rand.NewPCG(n.cfg.Seed, uint64(f.wait)))
	n.target.Kill(v.ID)
	if err := n.countDamage(v); err != nil {
		return errors.Join(err, n.target.Start(v.ID))
	}
	damage := faultdisk.FlipBit
	if f.kind == truncateFile {
		damage = faultdisk.Truncate
	}
	var at int64
	name, err := faultdisk.Pick(rng, v.Data, setAsidePattern)
	if err == nil {
		at, err = damage(rng, filepath.Join(v.Data, name))
	}
	if err != nil {
		return errors.Join(err, n.target.Start(v.ID))
	}
	n.progress.Printf("      %s at byte %d", name, at)
	pause(ctx, f.down)
	n.processes.updateJoin(v)
	err = n.awaitRepair(ctx, v, n.nodes[i])
	if err != nil && ctx.Err() == nil {
		n.log.Report(oracle.RuleRepair, "%s did not recover from a %s of %s at byte %d: %v", v.ID, f.kind, name, at, err)
		n.progress.Printf("      %s did not recover; replacing its disk", v.ID)
		err = n.replaceDisk(ctx, v, n.nodes[i])
	}
	return errors.Join(err, n.processes.watch(v))
}

// awaitRepair starts a node, and restarts it until its data is intact.
func (n *nemesis) awaitRepair(ctx context.Context, v *proc.Node, c wire.Client) error {
	if err := v.Start(); err != nil {
		return err
	}
	for exits, end := 0, time.Now().Add(repairWait); pause(ctx, 2*pollInterval); {
		err := n.checkIntact(ctx, c)
		if err == nil || time.Now().After(end) {
			return err
		}
		if v.Running() {
			continue
		}
		exits++
		if exits > maxRepairExits {
			return fmt.Errorf("it exited %d times: %s", exits, crashReason(proc.LogTail(v.Log(), crashLogBytes)))
		}
		if err := n.startAgain(v); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// checkIntact returns an error unless a node has scrubbed its files, is ready, has every entry that it acknowledged
// and has a valid audit log. Otherwise, unnoticed damage could add up on a majority.
func (n *nemesis) checkIntact(ctx context.Context, c wire.Client) error {
	ctx, cancel := context.WithTimeout(ctx, recoveryWait)
	defer cancel()
	m := metricSamples{}
	if err := m.add(ctx, c); err != nil {
		return err
	}
	if slices.Contains(m["quorate_l5_data_damaged"], 1) {
		return errors.New("it reports damaged data")
	}
	if slices.Contains(m["quorate_l5_scrub_passes_total"], 0) { // earlier releases have no scrub
		return errors.New("it has not finished a scrub")
	}
	if err := n.checkReady(ctx); err != nil {
		return err
	}
	if err := checkRecovered(ctx, c); err != nil {
		return err
	}
	v, err := c.Verify(ctx)
	if err == nil && !v.OK {
		err = fmt.Errorf("its audit log does not verify: %+v", v.Bad)
	}
	return err
}

// replaceDisk makes a node rejoin with an empty directory, so that the run can check the other rules.
func (n *nemesis) replaceDisk(ctx context.Context, v *proc.Node, c wire.Client) error {
	v.Kill()
	if err := os.Rename(v.Data, fmt.Sprint(v.Data, ".unrepaired-", v.Process().PID())); err != nil {
		return err
	}
	defer func(args []string) { v.Args = args }(v.Args)
	v.Args = append(v.Args, "--rejoin")
	return n.awaitRepair(ctx, v, c)
}
