package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"runtime"
	"slices"
	"strconv"
	"time"

	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/ledger"
)

// SkewConfig configures [Skew]. Zero fields take their defaults.
type SkewConfig struct {
	Binary string // quorate executable for the nodes; default is the running executable
	// Turns is the number of rounds per kind of load. The default is 3 and the maximum 100.
	Turns int
	// Duration is the length of each measurement (default 3 s), which follows WarmUp (default 1 s).
	Duration, WarmUp time.Duration
	// Rate is the open-loop rate at which wait times are measured. The default is 40% of the throughput of
	// the balanced load in the first round.
	Rate int
	JSON bool
	Out  io.Writer
}

// Kinds of load. Workers always run on all nodes.
const (
	loadBalanced  = "balanced"  // submitted to all nodes, across all shards
	loadSubmitted = "submitted" // all submitted to one node
	loadLed       = "led"       // submitted to one node, and only to shards that it leads
)

// SkewReport holds the results of [Skew], one line per kind of load.
type SkewReport struct {
	Turns   int        `json:"turns"`
	Seconds float64    `json:"duration_seconds"`
	Rate    int        `json:"wait_rate_per_second"`
	Cores   int        `json:"cores"`
	Loads   []SkewLine `json:"loads"`
}

// SkewLine holds the per-round results for one kind of load. It also holds the median and range of their
// ratios to the results of the balanced load in the same round.
type SkewLine struct {
	Load            string     `json:"load"`
	PerSecond       []float64  `json:"lifecycles_per_second"`
	WaitP99Millis   []float64  `json:"wait_p99_ms"` // from due time to lease, at the open-loop rate
	ThroughputRatio float64    `json:"throughput_ratio"`
	ThroughputRange [2]float64 `json:"throughput_ratio_range"`
	WaitRatio       float64    `json:"wait_p99_ratio"`
	WaitRange       [2]float64 `json:"wait_p99_ratio_range"`
	Lost            int        `json:"lost"`
}

// Skew measures the cost of sending all work to one node. Each round runs every kind of load on the
// same cluster, once at saturation and once at a fixed rate.
func Skew(ctx context.Context, cfg SkewConfig) (SkewReport, error) {
	cfg.Turns, cfg.Duration, cfg.WarmUp = cmp.Or(cfg.Turns, 3), cmp.Or(cfg.Duration, 3*time.Second), cmp.Or(cfg.WarmUp, time.Second)
	if err := errors.Join(within("turns", cfg.Turns, 1, 100), within("rate", cfg.Rate, 0, maxRate), checkPeriods(cfg.Duration, cfg.WarmUp)); err != nil {
		return SkewReport{}, err
	}
	lost := 0
	rep, err := onNodes(ctx, proc.Config{Binary: cfg.Binary}, output{asJSON: cfg.JSON, out: cfg.Out}, func(cluster *proc.Cluster) (SkewReport, error) {
		rep := SkewReport{Turns: cfg.Turns, Seconds: cfg.Duration.Seconds(), Rate: cfg.Rate, Cores: runtime.NumCPU(),
			Loads: []SkewLine{{Load: loadBalanced}, {Load: loadSubmitted}, {Load: loadLed}}}
		for turn := range cfg.Turns {
			if err := rep.turn(ctx, cfg, cluster, turn); err != nil {
				return rep, err
			}
		}
		for i := range rep.Loads {
			l := &rep.Loads[i]
			l.ThroughputRatio, l.ThroughputRange = ratios(l.PerSecond, rep.Loads[0].PerSecond)
			l.WaitRatio, l.WaitRange = ratios(l.WaitP99Millis, rep.Loads[0].WaitP99Millis)
			lost += l.Lost
		}
		return rep, nil
	})
	return rep, cmp.Or(err, lostTasks(lost))
}

// turn measures every kind of load once. Odd rounds use the reverse order.
func (r *SkewReport) turn(ctx context.Context, cfg SkewConfig, cluster *proc.Cluster, turn int) error {
	for i := range r.Loads {
		if turn%2 == 1 {
			i = len(r.Loads) - 1 - i
		}
		l := &r.Loads[i]
		for _, rate := range []int{0, r.Rate} {
			if rate == 0 && len(l.PerSecond) > turn { // derive the rate from the first round's throughput
				rate = max(int(r.Loads[0].PerSecond[0]*0.4), 1)
				r.Rate = rate
			}
			c := LifecycleConfig{Duration: cfg.Duration, WarmUp: cfg.WarmUp, Rate: rate}.withDefaults()
			m := newMeasurement(c, cluster)
			m.keys = fmt.Sprintf("%d-%s-%d-", turn, l.Load, rate)
			if err := m.skewTo(ctx, l.Load); err != nil {
				return err
			}
			got, err := m.run(ctx)
			if err == nil && m.misplaced.Load() > 0 {
				err = fmt.Errorf("bench: %d tasks landed on other shards than their keys were chosen for", m.misplaced.Load())
			}
			if err != nil {
				return err
			}
			if l.Lost += got.Lost; rate == 0 {
				l.PerSecond = append(l.PerSecond, got.LifecyclesPerSecond)
			} else {
				l.WaitP99Millis = append(l.WaitP99Millis, got.Leased.P99Millis)
			}
		}
	}
	return nil
}

// skewTo configures the measurement for the given kind of load.
func (m *measurement) skewTo(ctx context.Context, load string) error {
	m.oneNode = load != loadBalanced
	if load != loadLed {
		return nil
	}
	leaders, err := m.cluster.Leaders(ctx)
	if err != nil {
		return fmt.Errorf("bench: %w", err)
	}
	one := m.cluster.Nodes()[0].ID
	m.led = make([]bool, len(leaders))
	for shard, id := range leaders {
		m.led[shard] = id == one && shard != 0
	}
	if !slices.Contains(m.led, true) {
		return fmt.Errorf("bench: node %s leads no shard", one)
	}
	return nil
}

// key returns a task's idempotency key. If the load is restricted to certain shards, it tries
// suffixes until the key hashes to one of them.
func (m *measurement) key(seq int64) string {
	base := "b" + m.keys + strconv.FormatInt(seq, 36)
	key := base
	for i := 0; m.led != nil && !m.led[shardOfKey(key, len(m.led))]; i++ {
		key = base + "-" + strconv.Itoa(i)
	}
	return key
}

// shardOfKey mirrors how a node maps a key in the default fleet to a shard. shards includes the
// control shard 0, which has no tasks.
func shardOfKey(key string, shards int) uint32 {
	h := fnv.New64a()
	_, _ = h.Write([]byte("default\x00" + key)) // never fails
	return 1 + uint32(h.Sum64()%uint64(shards-1))
}

// checkPlacement counts a task as misplaced if it is not on one of the targeted shards.
func (m *measurement) checkPlacement(id string) {
	if m.led == nil {
		return
	}
	if t, err := ledger.ParseTaskID(id); err != nil || !m.led[t.Shard()] {
		m.misplaced.Add(1)
	}
}

// ratios returns the median and range of xs[i]/to[i].
func ratios(xs, to []float64) (median float64, bounds [2]float64) {
	list := make([]float64, 0, len(xs))
	for i := range xs {
		if to[i] > 0 {
			list = append(list, xs[i]/to[i])
		}
	}
	if len(list) == 0 {
		return 0, bounds
	}
	lo, median, hi := Spread(list)
	return median, [2]float64{lo, hi}
}

func (r SkewReport) print(out io.Writer) {
	fmt.Fprintf(out, "three nodes, workers on all of them; %d rounds of %.0f s each, wait times measured at %d/s; %d cores\n", r.Turns, r.Seconds, r.Rate, r.Cores)
	fmt.Fprintf(out, "  %-10s %14s %22s %16s %22s\n", "load", "lifecycles/s", "of balanced", "wait p99 ms", "of balanced")
	for _, l := range r.Loads {
		per, _ := ratios(l.PerSecond, slices.Repeat([]float64{1}, len(l.PerSecond)))
		wait, _ := ratios(l.WaitP99Millis, slices.Repeat([]float64{1}, len(l.WaitP99Millis)))
		fmt.Fprintf(out, "  %-10s %14.0f %8.2f (%.2f to %.2f) %16.1f %8.2f (%.2f to %.2f)\n", l.Load, per,
			l.ThroughputRatio, l.ThroughputRange[0], l.ThroughputRange[1], wait, l.WaitRatio, l.WaitRange[0], l.WaitRange[1])
	}
	fmt.Fprintf(out, "  submitted: all tasks are submitted to one node; led: that node also leads their shards\n")
}
