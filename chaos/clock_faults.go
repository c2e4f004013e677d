package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/quorate/quorate/chaos/internal/oracle"
	"github.com/quorate/quorate/chaos/internal/workload"
	"github.com/quorate/quorate/node/api"
)

// ClockSetter is a [Cluster] whose nodes' wall clocks can be set. Without it, a run has no clock faults.
type ClockSetter interface {
	// SetClock sets how far a node's wall clock is ahead. The setting outlasts a restart of the node.
	SetClock(node string, offset time.Duration) error
}

// clockOffsets are the errors of a clock at boot.
var clockOffsets = []time.Duration{-25 * 365 * 24 * time.Hour, -48 * time.Hour, -3 * time.Hour, 3 * time.Hour, 7 * 24 * time.Hour, 365 * 24 * time.Hour}

// minDetectableOffset is the least by which all clocks are ahead at once. Nodes must take less than a day for
// downtime, which ends reservations and terms.
const minDetectableOffset = 25 * time.Hour

const (
	probeTTL     = 2 * time.Second
	probeTimeout = 30 * time.Second // longer than probeTTL by enough for an election on a busy machine
)

// bootWithWrongClock restarts nodes with a wrong clock, and corrects it while they run.
func (n *nemesis) bootWithWrongClock(ctx context.Context, f fault, victims []string) (err error) {
	setClocks := func(offset time.Duration) {
		for _, id := range victims {
			err = errors.Join(err, n.target.(ClockSetter).SetClock(id, offset))
		}
	}
	setClocks(f.offset)
	defer setClocks(0)
	if err := errors.Join(n.restart(ctx, f, victims), n.awaitReady(ctx)); err != nil {
		return err
	}
	return errors.Join(err, n.probeDurations(ctx))
}

// probeDurations checks that a short reservation expires.
func (n *nemesis) probeDurations(ctx context.Context) error {
	n.probes++
	r := api.NewReservation{AgentID: "clock-first", Name: fmt.Sprint("clock:", n.probes), TTLSeconds: probeTTL.Seconds()}
	reserve := func(ctx context.Context) error {
		got, err := n.admin.Reserve(ctx, r, 0)
		if err == nil && got.State != "held" {
			err = fmt.Errorf("the reservation of %s is %s", r.AgentID, got.State)
		}
		return err
	}
	if err := workload.Await(ctx, recoveryWait, reserve); err != nil {
		return err
	}
	r.AgentID = "clock-second"
	if err := workload.Await(ctx, probeTimeout, reserve); err != nil && ctx.Err() == nil {
		n.log.Report(oracle.RuleClock, "a reservation of %v has not expired after %v: %v", probeTTL, probeTimeout, err)
	}
	return nil
}

const clockFlag = "--clock-offset-file"

// acceptsFlag reports whether the binary's start command has a flag.
func acceptsFlag(binary, flag, value string) bool {
	return exec.Command(binary, "start", flag, value, "--help").Run() == nil
}

func (p *processes) clockFile(id string) string { return filepath.Join(p.cluster.Dir(), id+".clock") }

// SetClock implements [ClockSetter].
func (p *processes) SetClock(id string, offset time.Duration) error {
	path := p.clockFile(id)
	if err := os.WriteFile(path+".new", []byte(offset.String()), 0o600); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}
