package sim

import (
	"bytes"
	"cmp"
	"errors"
	"flag"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/quorate/quorate/chaos/testseed"
)

var (
	seeds = flag.Int("seeds", 200, "how many seeds to simulate")
	first = flag.Uint64("seed", 1+testseed.Value(), "the first seed")
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(800) // the heap is small and almost all garbage
	flag.Parse()
	if testing.Short() {
		*seeds = min(*seeds, 10)
	}
	m.Run()
}

// TestSim runs many seeds and prints the replay command of any that fails.
func TestSim(t *testing.T) {
	var total Stats
	for i := range *seeds {
		st, err := Run(Config{Seed: *first + uint64(i)})
		total.add(st)
		if err != nil {
			t.Error(err)
		}
	}
	t.Logf("%+v", total)
	if *seeds < 100 {
		return
	}
	for what, n := range map[string]int{"acknowledged": total.Acknowledged, "reads": total.Reads, "elections": total.Elections,
		"crashes": total.Crashes, "checkpoints": total.Checkpoints, "snapshots installed": total.Installs, "comparisons": total.Comparisons, "membership changes": total.Changes,
		"checks of large inputs": total.LargeInputs} {
		if n < *seeds {
			t.Errorf("%d seeds produced only %d %s", *seeds, n, what)
		}
	}
	// The counts of rare events vary widely with the first seed. Their bounds only detect a workload that omits them.
	if total.LargeResults < *seeds/4 {
		t.Errorf("%d seeds: %d checks of large results", *seeds, total.LargeResults)
	}
	if total.LimitedStarts < *seeds/2 {
		t.Errorf("%d seeds: %d tasks started under a limit", *seeds, total.LimitedStarts)
	}
	if total.Handoffs < *seeds/200 {
		t.Errorf("%d seeds: %d tasks were handed off", *seeds, total.Handoffs)
	}
	if total.Leaderships < *seeds/10 || total.Letters < *seeds/2 || total.TaskSteps < *seeds/2 {
		t.Errorf("%d seeds: %d fleet leaders, %d messages, %d steps", *seeds, total.Leaderships, total.Letters, total.TaskSteps)
	}
	if total.Damages < *seeds/10 || total.Copies < *seeds/20 {
		t.Errorf("%d seeds: %d logs damaged, %d older copies restored", *seeds, total.Damages, total.Copies)
	}
}

// TestShortRuns stops faults early, so that later activity cannot mask a bug. The first three seeds
// are regressions: two for a replica that never received previously acknowledged entries again from
// the same leader, and one for a returning leader that reported commands as lost and then applied
// them.
func TestShortRuns(t *testing.T) {
	run := []uint64{137, 3121, 4276}
	for i := range *seeds / 2 {
		run = append(run, *first+uint64(i))
	}
	for _, seed := range run {
		if _, err := Run(Config{Seed: seed, Steps: 600}); err != nil {
			t.Error(err)
		}
	}
}

// plantSeeds bounds the search for an injected bug.
const plantSeeds = 1000

// knownSeeds lists a seed that finds each bug, so that the test need not search. If the simulation
// changes, the test searches and logs new ones. Bugs that seed 1 finds are omitted.
var knownSeeds = map[Plant]uint64{
	PlantHardStateSkipped: 10, PlantVoteForgotten: 15, PlantAppliedTwice: 4, PlantTruncateAhead: 2, PlantJournalUnsynced: 2,
	PlantInstallHalf: 2, PlantStaleContext: 835, PlantReadAlone: 7, PlantTombForgotten: 11, PlantDamageIgnored: 89,
	PlantReachForgotten: 4, PlantTailTrusted: 2, PlantLeaderHurried: 3,
}

// TestPlants checks that the simulation finds each injected bug.
func TestPlants(t *testing.T) {
	for _, plant := range Plants {
		t.Run(string(plant), func(t *testing.T) {
			for i := range uint64(plantSeeds + 1) {
				seed := cmp.Or(i, knownSeeds[plant])
				if seed == 0 {
					continue
				}
				_, err := Run(Config{Seed: seed, Plant: plant})
				var f *Failure
				if errors.As(err, &f) {
					t.Logf("found with seed %d at step %d: %.150s", seed, f.Step, f.What)
					return
				}
			}
			t.Errorf("not found with %d seeds", plantSeeds)
		})
	}
}

// TestReplacedEntry covers a corrupt log that re-exposes an overwritten entry at the end of the
// state checkpoint.
func TestReplacedEntry(t *testing.T) {
	if _, err := Run(Config{Seed: 100993}); err != nil {
		t.Error(err)
	}
}

// TestRepeats checks that a run is deterministic for a seed.
func TestRepeats(t *testing.T) {
	for seed := uint64(1); seed <= 5; seed++ {
		var a, b bytes.Buffer
		sa, ea := Run(Config{Seed: seed, Trace: &a})
		sb, eb := Run(Config{Seed: seed, Trace: &b})
		if sa != sb || (ea == nil) != (eb == nil) || !bytes.Equal(a.Bytes(), b.Bytes()) {
			t.Fatalf("seed %d: %+v %v, then %+v %v", seed, sa, ea, sb, eb)
		}
	}
}

// TestSearch checks that the command's output reproduces the failure.
func TestSearch(t *testing.T) {
	var out bytes.Buffer
	err := Search(t.Context(), SearchConfig{Seed: 4, Seeds: 2, Plant: PlantApplyDiffers, Out: &out})
	if !errors.Is(err, ErrFound) || !strings.Contains(out.String(), "quorate chaos sim --seed 4 --trace --plant apply-differs\n") {
		t.Fatalf("%v:\n%s", err, &out)
	}
	out.Reset()
	err = Search(t.Context(), SearchConfig{Seed: 4, Seeds: 2, Steps: 1500, Plant: PlantApplyDiffers, Out: &out})
	if !errors.Is(err, ErrFound) || !strings.Contains(out.String(), "quorate chaos sim --seed 4 --trace --steps 1500 --plant apply-differs\n") {
		t.Fatalf("%v:\n%s", err, &out)
	}
	if err := Search(t.Context(), SearchConfig{Plant: "no such", Out: &out}); err == nil || errors.Is(err, ErrFound) {
		t.Fatalf("an unknown planted bug returned %v, want a usage error", err)
	}
	out.Reset()
	if err := Search(t.Context(), SearchConfig{Seeds: 2, Out: &out}); err != nil || !strings.Contains(out.String(), "2 seeds from 1") {
		t.Fatalf("%v:\n%s", err, &out)
	}
}

// TestGrowth runs only the growth model, which is much faster than the rest.
func TestGrowth(t *testing.T) {
	defer func() {
		if p := recover(); p != nil {
			t.Fatal(p)
		}
	}()
	count := uint64(40)
	if testing.Short() {
		count = 10
	}
	for seed := range count {
		newSim(Config{Seed: seed}).runGrowth()
	}
}

// TestCallbacks runs only the callback model.
func TestCallbacks(t *testing.T) {
	defer func() {
		if p := recover(); p != nil {
			t.Fatal(p)
		}
	}()
	for seed := range uint64(20) {
		newSim(Config{Seed: seed}).runCallbacks()
	}
}
