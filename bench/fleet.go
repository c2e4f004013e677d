package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"runtime"
	"time"

	"github.com/quorate/quorate/bench/internal/harness"
	"github.com/quorate/quorate/chaos/proc"
)

// FleetConfig configures [Fleet] and [Connect]. Zero fields take the workload's defaults.
type FleetConfig struct {
	// Binary is the quorate executable for the nodes. The default is the running executable.
	Binary string
	// Workload selects the defaults:
	//   - "fleet" (default): 300 agents, 128 submitters and inputs of 4 KiB.
	//   - "working": the same with 600 agents and tasks of 100 ms.
	//   - "large": 100 agents, 32 submitters and inputs of 64 KiB.
	//   - "http": "fleet" with Via "http".
	//   - "connect": 10,000 agents. Only [Connect] runs it.
	Workload     string
	Agents       int           // each has one slot and one connection; at most 15,000
	Submitters   int           // each has one connection and one task per request; at most 4096
	PayloadBytes int           // size of a task's input; at most 64 KiB
	Content      string        // ContentText (default) or ContentWords
	TaskDuration time.Duration // mean time that an agent spends on a task; at most 10 s
	Rate         int           // open-loop tasks per second; 0 saturates the cluster
	Via          string        // "line" (default), "stream" or "http"; see [LifecycleConfig]
	Limited      bool          // the manifests set max_concurrent_tasks to 1
	Shards       int           // task shards; 0 uses the nodes' default
	Secure       bool          // use TLS and token authentication
	Kill         bool          // [Connect] only: kill the control shard's leader while all agents work
	Duration     time.Duration // measured period; default 10 s, or 2 s for each steady state of [Connect]
	WarmUp       time.Duration // default 3 s
	Profile      string        // optional directory for CPU profiles of the nodes and the load generator
	JSON         bool
	Out          io.Writer

	minLifecycles int64 // extends Duration, by at most drainWait
}

// WorkloadConnect is the workload that [Connect] runs.
const WorkloadConnect = "connect"

// Limits of a fleet benchmark.
const (
	maxFleetAgents  = 15_000 // after a kill, two nodes must accept all connections from one host
	maxTaskDuration = 10 * time.Second
)

var fleetWorkloads = map[string]FleetConfig{
	"fleet":         {Agents: 300, Submitters: 128, PayloadBytes: 4 << 10},
	"working":       {Agents: 600, Submitters: 128, PayloadBytes: 4 << 10, TaskDuration: 100 * time.Millisecond},
	"large":         {Agents: 100, Submitters: 32, PayloadBytes: 64 << 10},
	"http":          {Agents: 300, Submitters: 128, PayloadBytes: 4 << 10, Via: ViaHTTP},
	WorkloadConnect: {Agents: 10_000, PayloadBytes: 128, Duration: 2 * time.Second},
}

func (c FleetConfig) withDefaults() (FleetConfig, error) {
	c.Workload = cmp.Or(c.Workload, "fleet")
	w, ok := fleetWorkloads[c.Workload]
	if !ok {
		return c, fmt.Errorf("bench: workload %q: want fleet, working, large, http or connect", c.Workload)
	}
	var misuse error
	switch connect := c.Workload == WorkloadConnect; {
	case !connect && c.Kill:
		misuse = errors.New("bench: kill requires the connect workload")
	case connect && (c.Via == ViaHTTP || c.Submitters != 0 || c.TaskDuration != 0 || c.Rate != 0 || c.WarmUp != 0):
		misuse = errors.New("bench: the connect workload does not support submitters, task duration, rate, warm-up or via http")
	}
	c.Agents, c.Submitters, c.PayloadBytes = cmp.Or(c.Agents, w.Agents), cmp.Or(c.Submitters, w.Submitters, 1), cmp.Or(c.PayloadBytes, w.PayloadBytes)
	c.Content, c.TaskDuration, c.Via = cmp.Or(c.Content, ContentText), cmp.Or(c.TaskDuration, w.TaskDuration), cmp.Or(c.Via, w.Via, ViaLine)
	c.Duration, c.WarmUp = cmp.Or(c.Duration, w.Duration, 10*time.Second), cmp.Or(c.WarmUp, 3*time.Second)
	return c, errors.Join(misuse, within("agents", c.Agents, 1, maxFleetAgents), within("submitters", c.Submitters, 1, maxAgents),
		within("payload", c.PayloadBytes, minPayload, maxPayload), within("task duration", c.TaskDuration, 0, maxTaskDuration),
		within("rate", c.Rate, 0, maxRate), checkContent(c.Content), checkVia(c.Via), checkPeriods(c.Duration, c.WarmUp))
}

// onFleetNodes is like onNodes for a fleet benchmark. It also profiles the load generator.
func onFleetNodes[R printer](ctx context.Context, cfg FleetConfig, measure func(*proc.Cluster, FleetQueue) (R, error)) (R, error) {
	nodes := proc.Config{Binary: cfg.Binary, Shards: cmp.Or(cfg.Shards, -1), Secure: cfg.Secure}
	return onNodes(ctx, nodes, output{cfg.Profile, cfg.JSON, cfg.Out}, func(cluster *proc.Cluster) (rep R, err error) {
		q, err := newFleetQueue(ctx, cfg, cluster)
		if err != nil {
			return rep, err
		}
		if cfg.Profile != "" {
			defer StartProfile(filepath.Join(cfg.Profile, "generator"))()
		}
		return measure(cluster, q)
	})
}

// FleetReport holds the results of [Fleet].
type FleetReport struct {
	Workload            string    `json:"workload"`
	Agents              int       `json:"agents"`
	Submitters          int       `json:"submitters"`
	PayloadBytes        int       `json:"payload_bytes"`
	Content             string    `json:"content"`
	TaskMillis          int64     `json:"task_ms"`
	Rate                int       `json:"rate"`
	Via                 string    `json:"via"`
	Secure              bool      `json:"secure"`
	Cores               int       `json:"cores"`
	Seconds             float64   `json:"duration_seconds"`
	Completed           int64     `json:"completed"`
	LifecyclesPerSecond float64   `json:"lifecycles_per_second"`
	SubmitAcked         Quantiles `json:"submit_acknowledged"`
	Latency             Quantiles `json:"submit_to_complete"`
	Gap                 Quantiles `json:"gap_between_tasks"` // from the end of an agent's task to the start of its next
	NodesCoreMicros     float64   `json:"nodes_core_us_per_lifecycle"`
	GeneratorCoreMicros float64   `json:"generator_core_us_per_lifecycle"`
	PeakMiB             float64   `json:"node_peak_rss_mib"`         // of the node with the highest peak
	DiskPerInputByte    float64   `json:"disk_bytes_per_input_byte"` // written by one node, on average
	FleetCounts
	Retried int64 `json:"retried_submissions"`
	Lost    int   `json:"lost"` // acknowledged tasks that were never completed
}

// Fleet measures task lifecycles on three node processes with many agents that each run one task at a time.
// It returns an error if the run failed or an acknowledged task was never completed.
func Fleet(ctx context.Context, cfg FleetConfig) (FleetReport, error) {
	cfg, err := cfg.withDefaults()
	if err == nil && cfg.Workload == WorkloadConnect {
		err = errors.New("bench: use Connect for the connect workload")
	}
	if err != nil {
		return FleetReport{}, err
	}
	rep, err := onFleetNodes(ctx, cfg, func(cluster *proc.Cluster, q FleetQueue) (FleetReport, error) {
		return measureFleet(ctx, cfg, cluster.Nodes(), q)
	})
	return rep, cmp.Or(err, lostTasks(rep.Lost))
}

func measureFleet(ctx context.Context, cfg FleetConfig, nodes []*proc.Node, q FleetQueue) (FleetReport, error) {
	// A node's first scrape starts its periodic health checks, which would weigh too much in a short measurement.
	if _, err := countNodes(ctx, nodes); err != nil {
		return FleetReport{}, err
	}
	l := newFleetLoad(cfg)
	var got period
	var before, after nodeUsage
	var counts FleetCounts
	err := l.run(ctx, q, func(ctx context.Context) (err error) {
		harness.Sleep(ctx, cfg.WarmUp)
		if before, err = usageOf(nodes); err != nil {
			return err
		}
		first, err := countNodes(ctx, nodes)
		if err != nil {
			return err
		}
		target := l.completed.Load() + cfg.minLifecycles
		enough := func() bool { return l.endLag.hasSamples() && l.completed.Load() >= target }
		if got, err = l.measure(ctx, nodes, 0, cfg.Duration, enough); err != nil {
			return err
		}
		if got.completed == 0 {
			return errors.New("bench: nothing was completed")
		}
		last, err := countNodes(ctx, nodes)
		if err != nil {
			return err
		}
		counts = last.perLifecycle(first)
		after, err = usageOf(nodes)
		return err
	})
	if err != nil {
		return FleetReport{}, err
	}
	return FleetReport{Workload: cfg.Workload, Agents: cfg.Agents, Submitters: cfg.Submitters, PayloadBytes: cfg.PayloadBytes, Content: cfg.Content,
		TaskMillis: cfg.TaskDuration.Milliseconds(), Rate: cfg.Rate, Via: cfg.Via, Secure: cfg.Secure, Cores: runtime.NumCPU(),
		Seconds: got.seconds, Completed: got.completed, LifecyclesPerSecond: got.perSecond,
		SubmitAcked: l.submitLag.quantiles(), Latency: l.endLag.quantiles(), Gap: l.gaps.quantiles(),
		NodesCoreMicros: got.nodesMicros, GeneratorCoreMicros: got.generatorMicros, PeakMiB: after.peakMiB,
		DiskPerInputByte: float64(after.written-before.written) / float64(len(nodes)) / float64(got.completed*int64(cfg.PayloadBytes)),
		Retried:          l.retried.Load(), Lost: l.lost(), FleetCounts: counts}, nil
}

// nodeUsage is the resource use of the running nodes since they started.
type nodeUsage struct {
	written int64   // bytes that all nodes have written to disk
	peakMiB float64 // highest resident memory of any node
}

func usageOf(nodes []*proc.Node) (u nodeUsage, err error) {
	for _, n := range nodes {
		if !n.Running() {
			continue
		}
		peak, errPeak := n.Process().PeakRSS()
		written, errWritten := n.Process().DiskWrites()
		if err := errors.Join(errPeak, errWritten); err != nil {
			return u, fmt.Errorf("bench: %w", err)
		}
		u.written, u.peakMiB = u.written+written, max(u.peakMiB, float64(peak)/(1<<20))
	}
	return u, nil
}

func describeTransport(via string, secure bool) string {
	if secure {
		return "via " + via + " with TLS"
	}
	return "via " + via
}

func (r FleetReport) print(out io.Writer) {
	fmt.Fprintf(out, "three nodes, every submit and completion fsynced on a quorum; %s, %s; %d cores\n", describeTransport(r.Via, r.Secure), describeLoop(r.Rate), r.Cores)
	fmt.Fprintf(out, "%s: %d agents with one slot, %d submitters with one task per request, %d B inputs (%s), tasks of %d ms\n",
		r.Workload, r.Agents, r.Submitters, r.PayloadBytes, r.Content, r.TaskMillis)
	fmt.Fprintf(out, "  lifecycles            %.0f /s (%d in %.1f s)\n", r.LifecyclesPerSecond, r.Completed, r.Seconds)
	r.SubmitAcked.printSinceDue(out, "submit acknowledged")
	r.Latency.printSinceDue(out, "completed")
	fmt.Fprintf(out, "  gap between tasks     p50 %.1f  p99 %.1f ms\n", r.Gap.P50Millis, r.Gap.P99Millis)
	printCost(out, "lifecycle", r.NodesCoreMicros, r.GeneratorCoreMicros, 0)
	fmt.Fprintf(out, "  nodes per lifecycle   %.1f allocations, %.1f KiB allocated, %.2f write calls, %.2f fsyncs\n", r.Allocations, r.AllocatedKiB, r.WriteCalls, r.Fsyncs)
	fmt.Fprintf(out, "  per node              peak memory %.0f MiB, %.2f bytes written to disk per input byte\n", r.PeakMiB, r.DiskPerInputByte)
	fmt.Fprintf(out, "  lost                  %d acknowledged tasks; %d submissions were retried\n", r.Lost, r.Retried)
}
