package sim

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"
)

// SearchConfig selects the seeds to simulate.
type SearchConfig struct {
	Seed  uint64 // first seed; default 1
	Seeds int    // number of seeds; default 1
	Steps int    // per seed; default DefaultSteps
	Plant Plant
	Trace bool      // print every event; meant for a single seed
	Out   io.Writer // progress and result
}

// ErrFound means that at least one seed violated an invariant.
var ErrFound = errors.New("an invariant is broken")

// Search simulates the seeds sequentially and prints each failure, and how often each rule was checked. It stops early when ctx is done,
// which is not an error.
func Search(ctx context.Context, cfg SearchConfig) error {
	if cfg.Plant != PlantNone && !slices.Contains(Plants, cfg.Plant) {
		return fmt.Errorf("unknown planted bug %q; use one of %v", cfg.Plant, Plants)
	}
	cfg.Seed, cfg.Seeds = max(cfg.Seed, 1), max(cfg.Seeds, 1)
	var total Stats
	checks := newTally()
	began, printed, failed, ran := time.Now(), time.Now(), 0, 0
	for i := range cfg.Seeds {
		if ctx.Err() != nil {
			break
		}
		run := Config{Seed: cfg.Seed + uint64(i), Steps: cfg.Steps, Plant: cfg.Plant}
		if cfg.Trace {
			run.Trace = cfg.Out
		}
		st, err := runCounted(run, checks)
		total.add(st)
		ran++
		if err != nil {
			failed++
			fmt.Fprintln(cfg.Out, err)
		}
		if time.Since(printed) > progressInterval {
			printed = time.Now()
			fmt.Fprintf(cfg.Out, "%d of %d seeds, %d failed\n", ran, cfg.Seeds, failed)
		}
	}
	unchecked := printChecks(cfg.Out, checks.Counts())
	fmt.Fprintf(cfg.Out, "%d seeds from %d in %.1f s, %d failed: %d messages, %d entries, %d commands acknowledged, %d reads, %d elections, %d crashes, %d checkpoints, %d snapshots installed, %d digests compared, %d membership changes, %d logs damaged, %d older copies restored, %d large payloads compared\n",
		ran, cfg.Seed, time.Since(began).Seconds(), failed, total.Messages, total.Entries, total.Acknowledged, total.Reads, total.Elections,
		total.Crashes, total.Checkpoints, total.Installs, total.Comparisons, total.Changes, total.Damages, total.Copies, total.LargeInputs+total.LargeResults)
	if failed > 0 {
		return fmt.Errorf("%w: %d of %d seeds", ErrFound, failed, ran)
	}
	usualRuns := cfg.Plant == PlantNone && cfg.Steps == 0
	if usualRuns && ran >= seedsForAllRules && len(unchecked) > 0 {
		return fmt.Errorf("%d seeds never checked the rules %v", ran, unchecked)
	}
	return nil
}

const progressInterval = 10 * time.Second
