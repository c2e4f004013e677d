package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/bench/internal/harness"
	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/chaos/wire"
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	qclient "github.com/quorate/quorate/node/client"
)

// LifecycleConfig configures [Lifecycle]. Zero fields take their defaults.
type LifecycleConfig struct {
	// Binary is the quorate executable for the nodes. The default is the running executable.
	Binary string
	// Duration is the measured period after the warm-up. The default is 10 s and the maximum an
	// hour.
	Duration time.Duration
	// WarmUp is how long the load runs before measurement starts. The default is 2 s.
	WarmUp time.Duration
	// Rate is the open-loop rate in tasks per second, at most a million. Zero runs a closed loop at
	// maximum throughput.
	Rate int
	// Shards is the number of task shards. Zero uses the nodes' default.
	Shards int
	// PayloadBytes is the size of a task's input. The default is 128 and the maximum 64 KiB.
	PayloadBytes int
	// Batch is the maximum number of tasks per request. The default is 256; the API allows 1024.
	Batch int
	// Window is the number of tasks in flight in a closed loop. The default is 8192.
	Window int
	// Agents is the number of agents, spread across the nodes. The default is two per node and the
	// maximum 4096.
	Agents int
	// Guarantee is the tasks' guarantee level. The default is at_least_once. exactly_once tasks
	// declare a verify hook and are auto-approved.
	Guarantee string
	// AuditLevel is the nodes' audit level: "hash" (default) or "log".
	AuditLevel string
	// Live is the number of extra tasks that stay queued during the run because no agent can run them. The
	// maximum is 4 Mi.
	Live int
	// Backlog, if nonzero, is the number of tasks, at most 4 Mi, to submit before any agent starts.
	// The run then measures how fast they drain, and ignores Duration, WarmUp, Rate and Window.
	Backlog int
	// Via selects the transport: "line" (default) for the Go client over framed connections,
	// "stream" for the Go client over HTTP/2, or "http" for JSON requests.
	Via string
	// Secure enables TLS and token authentication. It is not supported with Via "http".
	Secure bool
	// Kill, if true, sends SIGKILL to the node that leads the most task shards, halfway through the run.
	Kill bool
	// Profile is an optional directory for CPU profiles. The load generator's profile goes in the
	// subdirectory "generator".
	Profile string
	// Plot is an optional .svg or .png file for a plot of completions over time.
	Plot string
	// JSON prints the report as one JSON object.
	JSON bool
	// Out receives the report. If nil, nothing is printed.
	Out io.Writer
}

// Limits and fixed parameters of a measurement.
const (
	maxDuration        = time.Hour
	maxRate            = 1_000_000
	minPayload         = 48 // enough bytes for the sequence number and the due time
	maxPayload         = 64 << 10
	maxBatch           = 1024
	maxWindow          = 1 << 20
	maxTasks           = 1 << 28 // a bit set of this many tasks takes 32 MiB
	maxAgents          = 4096
	maxWaiting         = 4 << 20 // limit for Live and Backlog
	submittersPerNode  = 4
	workersPerNode     = 2
	leaseSeconds       = 15
	leaseWait          = time.Second
	callTimeout        = 10 * time.Second // a request that times out is retried
	drainWait          = 60 * time.Second
	settleLimit        = 90 * time.Second // maximum wait for the nodes to flush and compact the Live tasks
	settleStep         = time.Second      // nodes have settled once they use under 10% of a core for this long
	retryPause         = 20 * time.Millisecond
	capability         = "bench:task"
	unservedCapability = "bench:waiting"
)

func (c LifecycleConfig) withDefaults() LifecycleConfig {
	if c.Backlog > 0 {
		c.Rate, c.WarmUp = 0, time.Nanosecond
	}
	c.Duration, c.WarmUp = cmp.Or(c.Duration, 10*time.Second), cmp.Or(c.WarmUp, 2*time.Second)
	c.PayloadBytes, c.Batch, c.Window = cmp.Or(c.PayloadBytes, 128), cmp.Or(c.Batch, 256), cmp.Or(c.Window, 8192)
	c.Agents, c.Via = cmp.Or(c.Agents, 3*workersPerNode), cmp.Or(c.Via, ViaLine)
	c.Guarantee = cmp.Or(c.Guarantee, ledger.AtLeastOnce.String())
	return c
}

// validate returns all configuration errors, joined.
func (c LifecycleConfig) validate() error {
	errs := []error{
		within("rate", c.Rate, 0, maxRate),
		within("payload", c.PayloadBytes, minPayload, maxPayload),
		within("batch", c.Batch, 1, maxBatch),
		within("window", c.Window, 1, maxWindow),
		within("agents", c.Agents, 1, maxAgents),
		within("live", c.Live, 0, maxWaiting),
		within("backlog", c.Backlog, 0, maxWaiting),
		checkVia(c.Via), checkPlot(c.Plot), checkPeriods(c.Duration, c.WarmUp),
	}
	if _, err := ledger.ParseGuarantee(c.Guarantee); err != nil {
		errs = append(errs, fmt.Errorf("bench: guarantee: %w", err))
	}
	if c.Backlog > 0 && c.Kill {
		errs = append(errs, errors.New("bench: kill and backlog cannot be combined"))
	}
	if c.Secure && c.Via == ViaHTTP {
		errs = append(errs, fmt.Errorf("bench: a secure cluster requires via %s or %s", ViaStream, ViaLine))
	}
	return errors.Join(errs...)
}

// Lifecycle runs the task lifecycle benchmark and prints its report. It returns an error if the run
// failed or an acknowledged task was never completed.
func Lifecycle(ctx context.Context, cfg LifecycleConfig) (LifecycleReport, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return LifecycleReport{}, err
	}
	args := []string{"--auto-approve", capability}
	if cfg.AuditLevel != "" {
		args = append(args, "--audit-level", cfg.AuditLevel)
	}
	nodes := proc.Config{Binary: cfg.Binary, Shards: cmp.Or(cfg.Shards, -1), Args: args, Secure: cfg.Secure}
	rep, err := onNodes(ctx, nodes, output{cfg.Profile, cfg.JSON, cfg.Out}, func(cluster *proc.Cluster) (LifecycleReport, error) {
		m := newMeasurement(cfg, cluster)
		if cfg.Profile != "" {
			defer StartProfile(filepath.Join(cfg.Profile, "generator"))()
		}
		return m.run(ctx)
	})
	if err == nil && rep.Lost > 0 {
		err = fmt.Errorf("bench: %d acknowledged tasks were still incomplete after %v without progress; task states: %s", rep.Lost, drainWait, rep.taskStates)
	}
	return rep, err
}

// measurement is the state shared by the load generator's goroutines in one run.
type measurement struct {
	*Meter
	cfg     LifecycleConfig
	cluster *proc.Cluster
	nodes   []wire.Client  // for JSON requests
	login   qclient.Config // base configuration for streaming clients

	backlogTook time.Duration // time taken to submit the backlog
	failed      atomic.Int64  // failed requests that were retried
	kill        killWatch

	keys      string // idempotency key prefix
	oneNode   bool   // submit only to the first node
	led       []bool // if non-nil, submit only to the shards marked true
	misplaced atomic.Int64
}

func newMeasurement(cfg LifecycleConfig, cluster *proc.Cluster) *measurement {
	pool := wire.Pool(2 * (submittersPerNode + workersPerNode))
	m := &measurement{cfg: cfg, cluster: cluster, Meter: NewMeter(MeterConfig{Rate: cfg.Rate, Window: cfg.Window, Batch: cfg.Batch, Limit: int64(cfg.Backlog)})}
	for _, n := range cluster.Nodes() {
		m.nodes = append(m.nodes, wire.Client{Base: n.URL(), HTTP: pool})
	}
	return m
}

// run warms up, measures, drains and builds the report.
func (m *measurement) run(ctx context.Context) (rep LifecycleReport, err error) {
	defer m.nodes[0].HTTP.CloseIdleConnections()
	if m.login, err = m.cluster.Client(ctx, "bench", api.RoleAgent); err != nil {
		return rep, err
	}
	m.login.Lines = m.cfg.Via == ViaLine
	work, stopWork := context.WithCancel(ctx)
	defer stopWork()
	submit, stopSubmit := context.WithCancel(work)
	defer stopSubmit()
	var submitters, workers sync.WaitGroup
	startWorkers, startSubmitters := m.startHTTPWorkers, m.startHTTPSubmitters
	if m.cfg.Via != ViaHTTP {
		startWorkers, startSubmitters = m.startStreamWorkers, m.startStreamSubmitters
	}
	if err := m.fill(ctx); err != nil {
		return LifecycleReport{}, err
	}
	m.began = time.Now() // exclude the time spent submitting the Live tasks
	if m.cfg.Backlog > 0 {
		m.from.Store(0) // measure from the start
		if err := startSubmitters(submit, work, &submitters); err != nil {
			return LifecycleReport{}, err
		}
		submitters.Wait()
		m.backlogTook = m.Since()
	}
	if err := startWorkers(work, &workers); err != nil {
		return LifecycleReport{}, err
	}
	if m.cfg.Backlog == 0 {
		if err := startSubmitters(submit, work, &submitters); err != nil {
			return LifecycleReport{}, err
		}
	}
	before, after, err := m.measurePeriod(ctx)
	stopSubmit()
	submitters.Wait()
	awaitZero(ctx, m.lost)
	stopWork()
	workers.Wait()
	if err != nil {
		return LifecycleReport{}, err
	}
	rep = m.report(before, after)
	if rep.Lost > 0 {
		rep.taskStates = m.describeTasks(ctx)
	}
	return rep, m.timeline(before, after).save(m.cfg.Plot)
}

// fill submits the Live tasks, which no agent can run.
func (m *measurement) fill(ctx context.Context) error {
	if m.cfg.Live == 0 {
		return nil
	}
	c, err := dialNode(m.cluster, 0, m.login)
	if err != nil {
		return err
	}
	defer c.Close()
	s := c.Submitter()
	defer s.Close()
	err = harness.ForEach(ctx, submittersPerNode, (m.cfg.Live+maxBatch-1)/maxBatch, func(ctx context.Context, batch int) error {
		specs := make([]api.TaskSpec, min(maxBatch, m.cfg.Live-batch*maxBatch))
		_, err := submitUnserved(ctx, s, specs, "live", int64(batch*maxBatch), 0, m.cfg.PayloadBytes)
		return err
	})
	if err != nil {
		return fmt.Errorf("bench: live: %w", err)
	}
	return m.settle(ctx)
}

// settle waits until the nodes have flushed and compacted the Live tasks, so that this one-time work does
// not distort the measurement.
func (m *measurement) settle(ctx context.Context) error {
	before, err := m.mark(m.cluster.Nodes())
	for began := time.Now(); err == nil && time.Since(began) < settleLimit; {
		if !harness.Sleep(ctx, settleStep) {
			return ctx.Err()
		}
		var now mark
		if now, err = m.mark(m.cluster.Nodes()); err == nil && now.nodes-before.nodes < settleStep/10 {
			return nil
		}
		before = now
	}
	return err
}

// startHTTPWorkers starts workers that use the JSON API.
func (m *measurement) startHTTPWorkers(work context.Context, workers *sync.WaitGroup) error {
	var ws []*worker
	for i := range m.cfg.Agents {
		w := newWorker(m, i)
		if err := w.register(work); err != nil {
			return err
		}
		ws = append(ws, w)
	}
	for _, w := range ws {
		workers.Go(func() { w.run(work) })
	}
	return nil
}

func (m *measurement) startHTTPSubmitters(submit, work context.Context, submitters *sync.WaitGroup) error {
	for i := range len(m.nodes) * submittersPerNode {
		submitters.Go(func() {
			for b := range m.batches(submit) {
				m.submitUntilAcked(work, &i, b)
			}
		})
	}
	return nil
}

// measurePeriod waits out the measured period and returns snapshots of its start and end.
func (m *measurement) measurePeriod(ctx context.Context) (before, after mark, err error) {
	harness.Sleep(ctx, m.cfg.WarmUp)
	if before, err = m.markAll(ctx); err != nil {
		return before, after, err
	}
	switch {
	case m.cfg.Backlog > 0:
		awaitZero(ctx, m.lost)
	case m.cfg.Kill:
		m.from.Store(int64(before.at))
		harness.Sleep(ctx, m.cfg.Duration/2)
		if err := m.killLeader(ctx); err != nil {
			return before, after, err
		}
		awaitSamples(ctx, m.cfg.Duration/2, func() bool { return m.kill.waiting.Load() == 0 && m.endLag.hasSamples() })
	default:
		m.from.Store(int64(before.at))
		awaitSamples(ctx, m.cfg.Duration, m.endLag.hasSamples)
	}
	after, err = m.markAll(ctx)
	m.to.Store(int64(after.at))
	return before, after, cmp.Or(ctx.Err(), err)
}

// markAll is like mark, but also scrapes the nodes' metrics unless the run kills a node.
func (m *measurement) markAll(ctx context.Context) (mark, error) {
	k, err := m.mark(m.cluster.Nodes())
	if err != nil || m.cfg.Kill {
		return k, err
	}
	for _, n := range m.cluster.Nodes() {
		if err := k.waits.add(ctx, n); err != nil {
			return k, err
		}
	}
	return k, nil
}

// LifecycleReport holds the results of [Lifecycle].
type LifecycleReport struct {
	Rate                int         `json:"rate_per_second"` // 0 means closed loop
	PayloadBytes        int         `json:"payload_bytes"`
	Batch               int         `json:"batch"`
	Guarantee           string      `json:"guarantee"`
	Agents              int         `json:"agents"`
	Live                int         `json:"live,omitempty"`                         // tasks that stayed queued during the run
	Backlog             int         `json:"backlog,omitempty"`                      // tasks submitted before any agent started
	BacklogPerSecond    float64     `json:"backlog_submitted_per_second,omitempty"` // submission rate of the backlog
	Seconds             float64     `json:"duration_seconds"`
	Completed           int64       `json:"completed"` // tasks completed during the measured period
	LifecyclesPerSecond float64     `json:"lifecycles_per_second"`
	SubmitAcked         Quantiles   `json:"submit_to_acknowledged"`
	Leased              Quantiles   `json:"submit_to_leased"`
	Latency             Quantiles   `json:"submit_to_completed"`         // until the completion is acknowledged
	NodesCoreMicros     float64     `json:"nodes_core_us_per_lifecycle"` // total for all three nodes
	GeneratorCoreMicros float64     `json:"generator_core_us_per_lifecycle"`
	NodesCores          float64     `json:"nodes_cores"` // cores used on average
	GeneratorCores      float64     `json:"generator_cores"`
	Cores               int         `json:"cores"`
	AskedAgain          int64       `json:"requests_asked_again"`    // requests retried after a timeout or retryable error
	Lost                int         `json:"lost"`                    // tasks that were acknowledged but never completed
	ApplyHeldUp         *ApplyWaits `json:"apply_held_up,omitempty"` // nil if the run killed a node
	Kill                *KillReport `json:"kill,omitempty"`

	taskStates string // task states, if any task was lost
}

// report builds the report. Call it after all load has stopped.
func (m *measurement) report(before, after mark) LifecycleReport {
	got := after.since(before)
	r := LifecycleReport{
		Guarantee: m.cfg.Guarantee, Agents: m.cfg.Agents, Live: m.cfg.Live, Backlog: m.cfg.Backlog,
		Rate: m.cfg.Rate, PayloadBytes: m.cfg.PayloadBytes, Batch: m.cfg.Batch,
		Seconds: got.seconds, Completed: got.completed, LifecyclesPerSecond: got.perSecond,
		SubmitAcked: m.submitLag.quantiles(), Leased: m.takeLag.quantiles(), Latency: m.endLag.quantiles(),
		NodesCoreMicros: got.nodesMicros, GeneratorCoreMicros: got.generatorMicros,
		NodesCores: (after.nodes - before.nodes).Seconds() / got.seconds, GeneratorCores: (after.self - before.self).Seconds() / got.seconds,
		Cores: runtime.NumCPU(), AskedAgain: m.failed.Load(), Lost: m.lost(), Kill: m.kill.report(),
	}
	if !m.cfg.Kill {
		waits := after.waits.since(before.waits)
		r.ApplyHeldUp = &waits
	}
	if m.cfg.Backlog > 0 {
		r.BacklogPerSecond = float64(m.cfg.Backlog) / m.backlogTook.Seconds()
	}
	return r
}

// describeTasks describes the cluster's task states, with one incomplete task as an example. It shows
// whether missing tasks are lost, queued or failed, or completed without the generator noticing.
func (m *measurement) describeTasks(ctx context.Context) string {
	var errs []error
	for _, n := range m.nodes {
		c, err := n.Cluster(ctx)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		text := fmt.Sprint(c.Tasks)
		list, err := n.Tasks(ctx)
		for i := range list {
			if t := &list[i]; t.State != "completed" && t.Action+":"+t.Target == capability {
				return fmt.Sprintf("%s, for example %s: %s, %d attempts, %s", text, t.TaskID, t.State, t.Attempts, t.LastError)
			}
		}
		if err != nil {
			text += ", " + err.Error()
		}
		return text
	}
	return errors.Join(errs...).Error()
}

func describeLoop(rate int) string {
	if rate > 0 {
		return fmt.Sprintf("open loop, %d/s", rate)
	}
	return "closed loop"
}

func (r LifecycleReport) print(out io.Writer) {
	fsynced := "every submit and completion fsynced on a quorum"
	if r.Guarantee == ledger.BestEffort.String() {
		fsynced = "submits not awaited"
	}
	fmt.Fprintf(out, "three nodes, %s; %s, %d agents, %d B inputs, batches of %d, %s; %d cores\n", fsynced, r.Guarantee, r.Agents, r.PayloadBytes, r.Batch, describeLoop(r.Rate), r.Cores)
	if r.Live > 0 {
		fmt.Fprintf(out, "  queued throughout     %d tasks that no agent can run\n", r.Live)
	}
	if r.Backlog > 0 {
		fmt.Fprintf(out, "  backlog               %d tasks, submitted at %.0f /s before any agent started\n", r.Backlog, r.BacklogPerSecond)
	}
	fmt.Fprintf(out, "  lifecycles            %.0f /s (%d in %.1f s)\n", r.LifecyclesPerSecond, r.Completed, r.Seconds)
	r.SubmitAcked.printSinceDue(out, "submit acknowledged")
	r.Leased.printSinceDue(out, "leased by a worker")
	r.Latency.printSinceDue(out, "completed")
	fmt.Fprintf(out, "  CPU per lifecycle     nodes %.1f core-µs, generator %.1f core-µs (%.2f and %.2f cores)\n", r.NodesCoreMicros, r.GeneratorCoreMicros, r.NodesCores, r.GeneratorCores)
	if r.ApplyHeldUp != nil {
		fmt.Fprintf(out, "  apply blocked         %s\n", r.ApplyHeldUp)
	}
	if r.AskedAgain > 0 {
		fmt.Fprintf(out, "  retried               %d requests\n", r.AskedAgain)
	}
	fmt.Fprintf(out, "  lost                  %d\n", r.Lost)
	if k := r.Kill; k != nil {
		fmt.Fprintf(out, "  SIGKILL of %s         first completion of its shards after", k.Node)
		for _, shard := range slices.Sorted(maps.Keys(k.FirstMillis)) {
			fmt.Fprintf(out, " %d: %d ms", shard, k.FirstMillis[shard])
		}
		fmt.Fprintf(out, "; worst %d ms\n", k.WorstMillis)
	}
}
