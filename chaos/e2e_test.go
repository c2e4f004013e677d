//go:build e2e

package chaos

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/chaos/internal/oracle"
)

// TestNothingIsLostUnderFaults is the end-to-end test. It runs three processes under concurrent
// load, injects kills, pauses, restarts, log corruption, a power cut and a stale data directory, and checks the
// full history. For a longer, repeatable run:
//
//	go test -tags e2e ./chaos -run NothingIsLost -seed 42 -duration 5m
//	quorate chaos run --seed 42 --duration 5m
func TestNothingIsLostUnderFaults(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	sdks, languages := sdkWorkers(t)
	diskFaults := []fault{{kind: damageLog, wait: minFaultWait, down: minFaultDown}, {kind: staleCopy, wait: minFaultWait, down: minFaultDown, shard: 1}, {kind: powerCutAll, wait: minFaultWait}}
	handedOff := func(h *History) bool {
		return len(h.Effects) > 0 && slices.ContainsFunc(h.Grants, func(g Grant) bool { return g.Handed })
	}
	rep, err := Run(t.Context(), RunConfig{Binary: binary(t), Seed: *seedFlag, Duration: *durationFlag, Out: &out, extraFaults: &diskFaults, external: &sdks, until: &handedOff})
	if err != nil {
		t.Fatalf("%v\n%s", err, out.String())
	}
	t.Logf("\n%s", out.String())
	// The workload drains only after its first task of each kind has finished, however short the run.
	for _, pool := range append(languages, "stream", "exec", "mcp", "a2a") {
		if rep.Exercised[pool+" tasks/late"] == 0 {
			t.Errorf("no %s worker finished a task whose response was late", pool)
		}
	}
	faults := 0
	for _, n := range rep.Faults {
		faults += n
	}
	if faults < len(diskFaults) || rep.Tasks == 0 || rep.Grants == 0 || rep.Completed == 0 || rep.Records == 0 || rep.Effects == 0 || rep.Doubts == 0 || rep.Handoffs == 0 ||
		rep.LaneHits == 0 || rep.LaneSteals == 0 || rep.Exercised["large tasks read back"] == 0 {
		t.Errorf("the run did too little work: %+v", rep)
	}
}

func TestScheduleRepeats(t *testing.T) {
	a, b := schedule(7, 5, time.Minute), schedule(7, 5, time.Minute)
	if !slices.Equal(a, b) || len(a) == 0 {
		t.Errorf("seed 7 drew %v and %v", a, b)
	}
	if slices.Equal(a, schedule(8, 5, time.Minute)) {
		t.Error("seed 8 produced the same schedule as seed 7")
	}
	var total time.Duration
	for _, f := range a {
		if f.shard >= 5 || f.wait < minFaultWait || f.wait > maxFaultWait || f.down < minFaultDown || f.down > maxSilentDown {
			t.Errorf("fault %+v is out of bounds", f)
		}
		total += f.wait + f.down
	}
	if total < time.Minute {
		t.Errorf("faults take %v of a minute", total)
	}
	for _, kind := range faultRound {
		if !slices.ContainsFunc(a[:len(faultRound)], func(f fault) bool { return f.kind == kind }) {
			t.Errorf("the first round has no %s", kind)
		}
	}
}

func TestRunDurationLimit(t *testing.T) {
	if _, err := Run(t.Context(), RunConfig{Duration: MaxRunDuration + 1}); err == nil {
		t.Errorf("a run of more than %v was accepted", MaxRunDuration)
	}
}

func TestInvalidRunSettings(t *testing.T) {
	for want, cfg := range map[string]RunConfig{
		`unknown fault "flood"`: {Faults: "kill,flood"},
		"-1 shards":             {Shards: -1},
		"an upgrade run":        {From: "previous", Spare: true},
	} {
		if _, err := cfg.withDefaults(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got %v, want %q", cfg, err, want)
		}
	}
}

func TestLeakIsCaught(t *testing.T) {
	for name, c := range map[string]struct {
		value func(sample int) int
		want  int
	}{
		"warm-up": {func(i int) int { return 10 * min(i, 25) }, 0},
		"spikes":  {func(i int) int { return 200 + i%10/9*i*100 }, 0},
		"leak":    {func(i int) int { return 200 + 4*i }, len(resources)},
	} {
		samples, log := metricSamples{}, oracle.NewLog()
		for _, x := range resources {
			for i := range 100 {
				samples[x.metric] = append(samples[x.metric], float64(c.value(i))*x.unit)
			}
		}
		if usage := samples.summarize(log, true); len(log.Reported) != c.want {
			t.Errorf("%s: %v caused the violations %v, want %d", name, usage, log.Reported, c.want)
		}
	}
}

// TestDemo runs the full demo, including the kill, on a few packages.
func TestDemo(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	rep, err := Demo(t.Context(), DemoConfig{Binary: binary(t), Limit: 6, Out: &out})
	if err != nil {
		t.Fatalf("%v\n%s", err, out.String())
	}
	t.Logf("\n%s", out.String())
	if rep.Submitted != 12 || rep.Completed != 12 || rep.Killed == "" || !rep.Verified || !rep.EqualHeads || rep.Records < 24 {
		t.Errorf("report %+v", rep)
	}
}

// TestQuickDemo runs the warm-up and one batch, and checks that the output ends with the result.
func TestQuickDemo(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	rep, err := Demo(t.Context(), DemoConfig{Binary: binary(t), Quick: true, Limit: 10, Out: &out})
	if err != nil {
		t.Fatalf("%v\n%s", err, out.String())
	}
	want := "PASSED: 20 of 20 tasks completed although leader " + rep.Killed + " was killed, and all ledgers agree\nnothing was lost\n"
	if rep.Killed == "" || !bytes.HasSuffix(out.Bytes(), []byte(want)) {
		t.Errorf("the output does not end with %q:\n%s", want, out.String())
	}
}
