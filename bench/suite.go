package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/quorate/quorate/bench/internal/harness"
)

// SuiteConfig configures [Suite]. Zero fields take their defaults.
type SuiteConfig struct {
	Binary    string   // quorate executable; default is the running executable
	Workloads []string // names from SuiteWorkloads; default all
	Rounds    int      // runs per case; default 3, at most 99
	// Duration is the measured period of each run (default 5 s), which follows WarmUp (default 2
	// s).
	Duration, WarmUp time.Duration
	Backlog          int    // tasks in the backlog workload; default 1,000,000
	Live             []int  // queue sizes in the live workload; default 0, 100,000 and 1,000,000
	Dir              string // optional directory for results.jsonl and the SVG and PNG plots
	JSON             bool   // print each SuiteLine as a line of JSON
	Out              io.Writer
	Progress         io.Writer // optional; receives one line per run
}

// SuiteLine is one metric of one case, summarized over all rounds.
type SuiteLine struct {
	Workload string    `json:"workload"`
	Case     string    `json:"case"`
	Metric   string    `json:"metric"`
	Unit     string    `json:"unit"`
	Better   string    `json:"better"` // "higher" or "lower"
	Median   float64   `json:"median"`
	Min      float64   `json:"min"`
	Max      float64   `json:"max"`
	Runs     []float64 `json:"runs"` // in run order
	// OfFirst and OfFirstRange are the median and range of the per-round ratios to the workload's first
	// case. They are zero for the first case itself, and for metrics that the first case lacks.
	OfFirst      float64    `json:"of_first,omitempty"`
	OfFirstRange [2]float64 `json:"of_first_range,omitzero"`
}

const (
	higher    = "higher"
	lower     = "lower"
	maxRounds = 99
)

// suiteWorkload is a set of related cases, measured in interleaved rounds.
type suiteWorkload struct {
	name, about string
	x, y        string // axis labels for the first metric's plot; no plot if x is empty
	cases       []suiteCase
}

type suiteCase struct {
	name    string
	x       float64 // position on the plot's x axis
	load    LifecycleConfig
	actions bool
	submits *SubmitsConfig // if non-nil, used instead of load
	metrics []suiteMetric
}

// suiteMetric extracts one value from a report.
type suiteMetric struct {
	name, unit, better string
	of                 func(LifecycleReport) float64
}

var (
	lifecyclesMetric = suiteMetric{"lifecycles", "/s", higher, func(r LifecycleReport) float64 { return r.LifecyclesPerSecond }}
	coreMetric       = suiteMetric{"CPU of the nodes", "core-µs", lower, func(r LifecycleReport) float64 { return r.NodesCoreMicros }}
	p50Metric        = suiteMetric{"completed p50", "ms", lower, func(r LifecycleReport) float64 { return r.Latency.P50Millis }}
	p99Metric        = suiteMetric{"completed p99", "ms", lower, func(r LifecycleReport) float64 { return r.Latency.P99Millis }}
	submitsMetric    = suiteMetric{"submits acknowledged", "/s", higher, func(r LifecycleReport) float64 { return r.LifecyclesPerSecond }}
	inputMetric      = suiteMetric{"input submitted", "MB/s", higher, func(r LifecycleReport) float64 { return r.LifecyclesPerSecond * float64(r.PayloadBytes) / 1e6 }}
	ackMetric        = suiteMetric{"submit acknowledged p50", "ms", lower, func(r LifecycleReport) float64 { return r.SubmitAcked.P50Millis }}
	bytesMetric      = suiteMetric{"input completed", "MB/s", higher, func(r LifecycleReport) float64 { return r.LifecyclesPerSecond * float64(r.PayloadBytes) / 1e6 }}
	submitMetric     = suiteMetric{"submitted while no agent was there", "/s", higher, func(r LifecycleReport) float64 { return r.BacklogPerSecond }}
	killMetric       = suiteMetric{"SIGKILL to next completion, slowest shard", "ms", lower, func(r LifecycleReport) float64 { return float64(r.Kill.WorstMillis) }}
)

// SuiteWorkloads returns the valid names for SuiteConfig.Workloads.
func SuiteWorkloads() []string {
	var names []string
	for _, w := range suiteWorkloads(SuiteConfig{}) {
		names = append(names, w.name)
	}
	return names
}

// suiteWorkloads returns all workloads, sized according to cfg.
func suiteWorkloads(cfg SuiteConfig) []suiteWorkload {
	full := []suiteMetric{lifecyclesMetric, coreMetric, p50Metric, p99Metric}
	ws := []suiteWorkload{
		{name: "levels", about: "closed loop, by guarantee level; actions are declared, approved and then confirmed by their agents"},
		{name: "rates", about: "open loop", x: "offered lifecycles/s", y: "lifecycles/s"},
		{name: "single", about: "one task at a time"},
		{name: "submits", about: "closed-loop submits, one request in flight per caller, no agents"},
		{name: "payload", about: "closed loop, by input size", x: "bytes of input", y: "lifecycles/s"},
		{name: "agents", about: "closed loop, by number of connected agents", x: "agents", y: "lifecycles/s"},
		{name: "audit", about: "closed loop, with audit records only logged or also hashed into Merkle trees"},
		{name: "via", about: "closed loop, by transport"},
		{name: "live", about: "closed loop, with queued tasks that no agent can run", x: "waiting tasks", y: "lifecycles/s"},
		{name: "backlog", about: "draining tasks that were all submitted before any agent started"},
		{name: "failover", about: "2,000/s; the node that leads the most shards is killed halfway through"},
	}
	add := func(name string, c suiteCase) {
		i := slices.IndexFunc(ws, func(w suiteWorkload) bool { return w.name == name })
		ws[i].cases = append(ws[i].cases, c)
	}
	for _, level := range []string{"best_effort", "at_least_once", "exactly_once"} {
		add("levels", suiteCase{name: level, load: LifecycleConfig{Guarantee: level}, metrics: full})
	}
	add("levels", suiteCase{name: "exactly_once actions", actions: true, metrics: full})
	for _, rate := range []int{500, 2000, 8000} {
		add("rates", suiteCase{name: fmt.Sprintf("%d/s", rate), x: float64(rate), load: LifecycleConfig{Rate: rate}, metrics: full})
	}
	add("single", suiteCase{name: "stream", load: LifecycleConfig{Window: 1, Batch: 1, Agents: 1}, metrics: []suiteMetric{ackMetric, p50Metric, p99Metric}})
	add("single", suiteCase{name: "http", load: LifecycleConfig{Window: 1, Batch: 1, Agents: 1, Via: ViaHTTP}, metrics: []suiteMetric{ackMetric, p50Metric, p99Metric}})
	for _, k := range []SubmitsConfig{{Connections: 64}, {Connections: 1}, {Connections: 1, Via: ViaStream}, {PayloadBytes: 16 << 10}, {PayloadBytes: 16 << 10, Via: ViaStream, Batch: 16}} {
		d, _ := k.withDefaults() // these configurations are valid
		add("submits", suiteCase{name: fmt.Sprintf("%s, %d callers, %d a request, %d B", d.Via, d.Connections, d.Batch, d.PayloadBytes), submits: &k,
			metrics: []suiteMetric{submitsMetric, inputMetric, ackMetric, coreMetric}})
	}
	for _, size := range []int{128, 1024, 16 << 10} {
		add("payload", suiteCase{name: fmt.Sprintf("%d B", size), x: float64(size), load: LifecycleConfig{PayloadBytes: size, Window: min(8192, (32<<20)/size)},
			metrics: []suiteMetric{lifecyclesMetric, bytesMetric, coreMetric}})
	}
	for _, n := range []int{1, 10, 100, 1000} {
		add("agents", suiteCase{name: fmt.Sprint(n), x: float64(n), load: LifecycleConfig{Agents: n}, metrics: full})
	}
	add("via", suiteCase{name: "line", metrics: full})
	add("via", suiteCase{name: "stream", load: LifecycleConfig{Via: ViaStream}, metrics: full})
	add("via", suiteCase{name: "http", load: LifecycleConfig{Via: ViaHTTP}, metrics: full})
	for _, level := range []string{"log", "hash"} {
		add("audit", suiteCase{name: level, load: LifecycleConfig{AuditLevel: level}, metrics: full})
	}
	for _, n := range cfg.Live {
		add("live", suiteCase{name: fmt.Sprint(n), x: float64(n), load: LifecycleConfig{Live: n}, metrics: full})
	}
	add("backlog", suiteCase{name: fmt.Sprint(cfg.Backlog), load: LifecycleConfig{Backlog: cfg.Backlog}, metrics: []suiteMetric{lifecyclesMetric, submitMetric, coreMetric}})
	add("failover", suiteCase{name: "2000/s", load: LifecycleConfig{Rate: 2000, Kill: true}, metrics: []suiteMetric{killMetric, lifecyclesMetric, p99Metric}})
	return ws
}

func (c SuiteConfig) withDefaults() (SuiteConfig, error) {
	c.Rounds, c.Backlog = cmp.Or(c.Rounds, 3), cmp.Or(c.Backlog, 1_000_000)
	c.Duration, c.WarmUp = cmp.Or(c.Duration, 5*time.Second), cmp.Or(c.WarmUp, 2*time.Second)
	c.Out, c.Progress = cmp.Or(c.Out, io.Discard), cmp.Or(c.Progress, io.Discard)
	if c.Live == nil {
		c.Live = []int{0, 100_000, 1_000_000}
	}
	if len(c.Workloads) == 0 {
		c.Workloads = SuiteWorkloads()
	}
	errs := []error{within("rounds", c.Rounds, 1, maxRounds)}
	for _, name := range c.Workloads {
		if !slices.Contains(SuiteWorkloads(), name) {
			errs = append(errs, fmt.Errorf("bench: workload %q: want some of %s", name, strings.Join(SuiteWorkloads(), ", ")))
		}
	}
	for _, w := range suiteWorkloads(c) {
		for _, k := range w.cases {
			l := k.load
			l.Duration, l.WarmUp = c.Duration, c.WarmUp
			if err := l.withDefaults().validate(); err != nil {
				errs = append(errs, fmt.Errorf("%s %s: %w", w.name, k.name, err))
			}
		}
	}
	return c, errors.Join(errs...)
}

// Suite runs the workloads. It interleaves the cases and reverses their order every other round, so that
// drift in machine speed favors no case. Every run uses a new cluster.
func Suite(ctx context.Context, cfg SuiteConfig) ([]SuiteLine, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	if cfg.Dir != "" {
		if err := os.MkdirAll(cfg.Dir, 0o750); err != nil {
			return nil, fmt.Errorf("bench: %w", err)
		}
	}
	var all []SuiteLine
	for _, w := range suiteWorkloads(cfg) {
		if !slices.Contains(cfg.Workloads, w.name) {
			continue
		}
		lines, err := w.run(ctx, cfg)
		if err != nil {
			return all, err
		}
		all = append(all, lines...)
		if err := w.report(cfg, lines); err != nil {
			return all, err
		}
	}
	if cfg.Dir == "" {
		return all, nil
	}
	return all, saveLines(filepath.Join(cfg.Dir, "results.jsonl"), all)
}

// run measures every case of one workload in every round.
func (w suiteWorkload) run(ctx context.Context, cfg SuiteConfig) ([]SuiteLine, error) {
	var lines []SuiteLine
	first := make([]int, len(w.cases)) // index of a case's first line
	for i, k := range w.cases {
		first[i] = len(lines)
		for _, m := range k.metrics {
			lines = append(lines, SuiteLine{Workload: w.name, Case: k.name, Metric: m.name, Unit: m.unit, Better: m.better})
		}
	}
	for round := range cfg.Rounds {
		for i := range w.cases {
			if round%2 == 1 {
				i = len(w.cases) - 1 - i
			}
			k := w.cases[i]
			r, err := k.measure(ctx, cfg, w.name)
			if err != nil {
				return nil, fmt.Errorf("%s, %s: %w", w.name, k.name, err)
			}
			fmt.Fprintf(cfg.Progress, "%s %s, round %d of %d:", w.name, k.name, round+1, cfg.Rounds)
			for j, m := range k.metrics {
				v := m.of(r)
				lines[first[i]+j].Runs = append(lines[first[i]+j].Runs, v)
				fmt.Fprintf(cfg.Progress, "  %s %s %s", m.name, Figure(v), m.unit)
			}
			fmt.Fprintln(cfg.Progress)
		}
	}
	for i := range lines {
		l := &lines[i]
		l.Min, l.Median, l.Max = Spread(l.Runs)
		if j := slices.IndexFunc(lines, func(o SuiteLine) bool { return o.Case == w.cases[0].name && o.Metric == l.Metric }); j >= 0 && l.Case != w.cases[0].name {
			l.OfFirst, l.OfFirstRange = ratios(l.Runs, lines[j].Runs)
		}
	}
	return lines, nil
}

func (k suiteCase) measure(ctx context.Context, cfg SuiteConfig, workload string) (LifecycleReport, error) {
	if k.actions {
		r, err := Actions(ctx, ActionsConfig{Binary: cfg.Binary, Duration: cfg.Duration, WarmUp: cfg.WarmUp})
		return LifecycleReport{LifecyclesPerSecond: r.PerSecond, NodesCoreMicros: r.NodesCoreMicros, Latency: r.Latency}, err
	}
	if k.submits != nil {
		c := *k.submits
		c.Binary, c.Duration, c.WarmUp = cfg.Binary, cfg.Duration, cfg.WarmUp
		r, err := Submits(ctx, c)
		return LifecycleReport{LifecyclesPerSecond: r.PerSecond, PayloadBytes: r.PayloadBytes, NodesCoreMicros: r.NodesCoreMicros, SubmitAcked: r.Latency}, err
	}
	l := k.load
	l.Binary, l.Duration, l.WarmUp = cfg.Binary, cfg.Duration, cfg.WarmUp
	if l.Kill && cfg.Dir != "" {
		l.Plot = filepath.Join(cfg.Dir, workload) // each round overwrites the plot
	}
	return Lifecycle(ctx, l)
}

// report prints one workload and draws its plot.
func (w suiteWorkload) report(cfg SuiteConfig, lines []SuiteLine) error {
	if cfg.JSON {
		if err := harness.WriteLines(cfg.Out, lines...); err != nil {
			return err
		}
	} else {
		fmt.Fprintf(cfg.Out, "\n%s: %s; median [min–max] of %d\n", w.name, w.about, cfg.Rounds)
		t := tabwriter.NewWriter(cfg.Out, 0, 4, 2, ' ', 0)
		for _, l := range lines {
			ratio := ""
			if l.OfFirst > 0 {
				ratio = fmt.Sprintf("%.2f× [%.2f–%.2f] of %s", l.OfFirst, l.OfFirstRange[0], l.OfFirstRange[1], w.cases[0].name)
			}
			fmt.Fprintf(t, "  %s\t%s\t%s %s\t[%s–%s]\t%s\n", l.Case, l.Metric, Figure(l.Median), l.Unit, Figure(l.Min), Figure(l.Max), ratio)
		}
		if err := t.Flush(); err != nil {
			return fmt.Errorf("bench: %w", err)
		}
	}
	if w.x == "" || cfg.Dir == "" {
		return nil
	}
	p := plot{title: w.name + ": " + w.about, x: w.x, y: w.y, series: []plotSeries{{name: w.cases[0].metrics[0].name}}}
	for _, k := range w.cases {
		i := slices.IndexFunc(lines, func(l SuiteLine) bool { return l.Case == k.name && l.Metric == k.metrics[0].name })
		p.series[0].points = append(p.series[0].points, [2]float64{k.x, lines[i].Median})
	}
	return p.save(filepath.Join(cfg.Dir, w.name))
}
