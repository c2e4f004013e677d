package bench

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/bench/internal/harness"
	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
	qclient "github.com/quorate/quorate/node/client"
)

// AffinityConfig configures [Affinity]. Zero fields take their defaults.
type AffinityConfig struct {
	Binary string // quorate executable for the nodes; default is the running executable
	Agents int    // agents with one slot each, spread over the nodes; default 100
	Steps  int    // steps per conversation; default 20
	// Step is the mean work of one step (default 200 ms), and also the mean think time between two
	// steps. Both are exponentially distributed.
	// ColdStart is the fixed extra time that an agent needs if it did not run the previous step (default Step).
	Step, ColdStart time.Duration
	// Load is the offered load as a percentage of the agents' capacity if every start is cold; default 95.
	Load int
	// Duration is the length of each measurement. It follows a warm-up as long as a conversation in
	// which every start is cold, and defaults to the same length.
	Duration time.Duration
	Seed     uint64 // determines the start, work and think times; default 1
	Shards   int    // task shards; 0 uses the nodes' default
	Secure   bool   // use TLS and token authentication
	JSON     bool
	Out      io.Writer
}

// Limits of an [AffinityConfig].
const (
	maxAffinityAgents = 2000
	maxSteps          = 1000
	maxLoadPercent    = 200
	maxConversations  = 100_000 // per mode
	minStep           = 10 * time.Millisecond
	maxStep           = 10 * time.Second
)

const (
	chatCapability = "chat:reply"
	callersPerNode = 4
)

func (c AffinityConfig) withDefaults() (AffinityConfig, error) {
	c.Agents, c.Steps, c.Load, c.Seed = cmp.Or(c.Agents, 100), cmp.Or(c.Steps, 20), cmp.Or(c.Load, 95), cmp.Or(c.Seed, 1)
	c.Step = cmp.Or(c.Step, 200*time.Millisecond)
	c.ColdStart = cmp.Or(c.ColdStart, c.Step)
	c.Duration = cmp.Or(c.Duration, c.warmUp())
	err := errors.Join(within("agents", c.Agents, 1, maxAffinityAgents), within("steps", c.Steps, 2, maxSteps), within("load", c.Load, 1, maxLoadPercent),
		within("step", c.Step, minStep, maxStep), within("cold start", c.ColdStart, minStep, maxStep))
	if err == nil {
		err = errors.Join(checkPeriods(c.Duration, c.warmUp()), within("conversations", c.conversations(), 1, maxConversations))
	}
	return c, err
}

func (c AffinityConfig) warmUp() time.Duration {
	return time.Duration(c.Steps) * (2*c.Step + c.ColdStart)
}

// stepsPerSecond returns the offered load.
func (c AffinityConfig) stepsPerSecond() float64 {
	return float64(c.Load) / 100 * float64(c.Agents) / (c.Step + c.ColdStart).Seconds()
}

// conversations returns the number of conversations that begin in one mode's warm-up and measurement.
func (c AffinityConfig) conversations() int {
	return int(math.Ceil(c.stepsPerSecond() / float64(c.Steps) * (c.warmUp() + c.Duration).Seconds()))
}

// arrivals returns the start times of the conversations. They form a Poisson process with a fixed
// count, so the seed changes the bursts but not the mean load.
func (c AffinityConfig) arrivals() []time.Duration {
	rng := rand.New(rand.NewPCG(c.Seed, 0))
	starts := make([]time.Duration, c.conversations())
	for i := range starts {
		starts[i] = time.Duration(rng.Int64N(int64(c.warmUp() + c.Duration)))
	}
	slices.Sort(starts)
	return starts
}

// AffinityReport holds the results of [Affinity].
type AffinityReport struct {
	Agents          int            `json:"agents"`
	Steps           int            `json:"steps_per_conversation"`
	StepMillis      int64          `json:"step_ms"`
	ColdStartMillis int64          `json:"cold_start_ms"`
	Load            int            `json:"load_percent"`
	Offered         float64        `json:"offered_steps_per_second"`
	Seconds         float64        `json:"duration_seconds"`
	Secure          bool           `json:"secure"`
	Cores           int            `json:"cores"`
	Modes           []AffinityMode `json:"modes"`
}

// AffinityMode holds the results of one mode, for the steps that were submitted during its measurement.
type AffinityMode struct {
	Affinity   bool    `json:"affinity"`
	WaitMillis int64   `json:"affinity_wait_ms"`
	Steps      int     `json:"steps"`
	PerSecond  float64 `json:"steps_per_second"`
	// WarmShare is the fraction of steps whose agent also ran the previous step. A first step is cold.
	WarmShare float64 `json:"warm_share"`
	// Latency counts from before a step's submission until its submitter has the result.
	MeanMillis   float64 `json:"mean_latency_ms"`
	P99Millis    float64 `json:"p99_latency_ms"`
	LatencyRatio float64 `json:"latency_ratio"` // MeanMillis relative to the mode without affinity
	LaneHits     uint64  `json:"lane_hits"`
	LaneSteals   uint64  `json:"lane_steals"`
}

// Affinity measures how task affinity changes warm starts and latency. It runs the same
// conversations three times on one cluster: without affinity, with a wait of 0, and with a wait of
// one cold start. Conversations begin in an open loop, and each waits for a step's result and thinks
// before it submits the next step.
func Affinity(ctx context.Context, cfg AffinityConfig) (AffinityReport, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return AffinityReport{}, err
	}
	nodes := proc.Config{Binary: cfg.Binary, Shards: cmp.Or(cfg.Shards, -1), Secure: cfg.Secure}
	return onNodes(ctx, nodes, output{asJSON: cfg.JSON, out: cfg.Out}, func(cluster *proc.Cluster) (AffinityReport, error) {
		rep := AffinityReport{Agents: cfg.Agents, Steps: cfg.Steps, StepMillis: cfg.Step.Milliseconds(), ColdStartMillis: cfg.ColdStart.Milliseconds(),
			Load: cfg.Load, Offered: cfg.stepsPerSecond(), Seconds: cfg.Duration.Seconds(), Secure: cfg.Secure, Cores: runtime.NumCPU(),
			Modes: []AffinityMode{{}, {Affinity: true}, {Affinity: true, WaitMillis: cfg.ColdStart.Milliseconds()}}}
		b := &chatBench{cfg: cfg}
		if err := b.run(ctx, cluster, rep.Modes); err != nil {
			return rep, fmt.Errorf("bench: %w", err)
		}
		for i := range rep.Modes {
			rep.Modes[i].LatencyRatio = rep.Modes[i].MeanMillis / rep.Modes[0].MeanMillis
		}
		return rep, nil
	})
}

func (r AffinityReport) print(out io.Writer) {
	fmt.Fprintf(out, "three nodes, %d agents with one slot; %s; %d cores\n", r.Agents, describeTransport(ViaLine, r.Secure), r.Cores)
	fmt.Fprintf(out, "conversations of %d steps; step and think time %d ms (exponential), cold start %d ms\n", r.Steps, r.StepMillis, r.ColdStartMillis)
	fmt.Fprintf(out, "offered load %.0f steps/s, %d %% of all-cold capacity; %.0f s per mode\n\n", r.Offered, r.Load, r.Seconds)
	fmt.Fprintf(out, "%-24s %8s %8s %13s %6s %9s %10s %12s\n", "mode", "steps/s", "warm", "mean latency", "ratio", "p99", "lane hits", "lane steals")
	for _, m := range r.Modes {
		name := "no affinity"
		if m.Affinity {
			name = fmt.Sprintf("affinity, wait %d ms", m.WaitMillis)
		}
		fmt.Fprintf(out, "%-24s %8.0f %6.1f %% %10.0f ms %6.2f %6.0f ms %10d %12d\n", name, m.PerSecond, 100*m.WarmShare, m.MeanMillis, m.LatencyRatio,
			m.P99Millis, m.LaneHits, m.LaneSteals)
	}
}

// chatStep is the input of a task. Its result is true after a warm start.
type chatStep struct {
	Conversation string        `json:"conversation"`
	Step         int           `json:"step"`
	Work         time.Duration `json:"work_ns"`
}

// chatBench runs conversations on a cluster.
type chatBench struct {
	cfg     AffinityConfig
	callers clientSet
	fail    context.CancelCauseFunc // ends the benchmark
}

// run starts the agents and fills in the results of each mode.
func (b *chatBench) run(ctx context.Context, cluster *proc.Cluster, modes []AffinityMode) error {
	login, err := cluster.Client(ctx, "bench", api.RoleAgent, api.RoleViewer)
	if err != nil {
		return err
	}
	login.Lines = true
	if b.callers, err = dial(cluster, callersPerNode*len(cluster.URLs()), login); err != nil {
		return err
	}
	defer b.callers.close()
	agents, err := dial(cluster, b.cfg.Agents, login)
	if err != nil {
		return err
	}
	defer agents.close()
	var running sync.WaitGroup
	defer running.Wait()
	ctx, b.fail = context.WithCancelCause(ctx)
	defer b.fail(nil)
	for i, c := range agents {
		running.Go(func() {
			m := manifest(fmt.Sprint("chat-", i+1), chatCapability)
			m.MaxTasks = 1
			err := c.WorkWith(ctx, qclient.WorkConfig{Manifest: m, Abort: ctx.Done(), Handler: b.newHandler()})
			b.fail(errors.Join(fmt.Errorf("agent %s stopped", m.AgentID), err))
		})
	}
	err = awaitHealthy(ctx, b.callers[0], b.cfg.Agents)
	for i := 0; i < len(modes) && err == nil; i++ {
		err = b.measure(ctx, fmt.Sprint("mode", i), &modes[i])
	}
	return cmp.Or(context.Cause(ctx), err)
}

// newHandler returns the handler of one agent. It needs no lock, because the agent has one slot.
func (b *chatBench) newHandler() qclient.Handler {
	next := map[string]int{} // the step of each conversation for which this agent has the state
	return func(ctx context.Context, t *qclient.Task) (any, error) {
		var in chatStep
		if err := json.Unmarshal(t.Input, &in); err != nil {
			return nil, qclient.Permanent(err)
		}
		warm, work := in.Step > 0 && next[in.Conversation] == in.Step, in.Work
		if next[in.Conversation] = in.Step + 1; !warm {
			work += b.cfg.ColdStart
		}
		harness.Sleep(ctx, work)
		return warm, ctx.Err()
	}
}

// measure runs the conversations in one mode, and waits for their last steps.
func (b *chatBench) measure(ctx context.Context, name string, mode *AffinityMode) error {
	began := time.Now()
	from := began.Add(b.cfg.warmUp())
	until := from.Add(b.cfg.Duration)
	var counters [2]api.Steals
	var steps stepSamples
	var running sync.WaitGroup
	for i, at := range []time.Time{from, until} {
		running.Go(func() {
			harness.Sleep(ctx, time.Until(at))
			v, err := b.callers[0].Cluster(ctx)
			if counters[i] = v.Steals; err != nil {
				b.fail(err)
			}
		})
	}
	for i, start := range b.cfg.arrivals() {
		if !harness.Sleep(ctx, time.Until(began.Add(start))) {
			break
		}
		running.Go(func() {
			in := chatStep{Conversation: fmt.Sprint(name, "-", i)}
			rng := rand.New(rand.NewPCG(b.cfg.Seed, uint64(i+1))) // every mode draws the same times
			draw := func() time.Duration { return time.Duration(rng.ExpFloat64() * float64(b.cfg.Step)) }
			for sent := time.Now(); in.Step < b.cfg.Steps && sent.Before(until); in.Step, sent = in.Step+1, time.Now() {
				in.Work = draw()
				warm, err := b.step(ctx, b.callers.at(i), mode, in)
				if err != nil {
					b.fail(err)
					return
				}
				if !sent.Before(from) {
					steps.add(time.Since(sent), warm)
				}
				harness.Sleep(ctx, min(draw(), time.Until(until)))
			}
		})
	}
	running.Wait()
	mode.LaneHits, mode.LaneSteals = counters[1].LaneHits-counters[0].LaneHits, counters[1].LaneSteals-counters[0].LaneSteals
	return cmp.Or(context.Cause(ctx), steps.summarize(mode, b.cfg.Duration))
}

// step submits one step, waits for it, and reports whether its start was warm.
func (b *chatBench) step(ctx context.Context, c *qclient.Client, mode *AffinityMode, in chatStep) (warm bool, err error) {
	var spec api.TaskSpec
	spec.Action, spec.Target, _ = api.SplitCapability(chatCapability)
	if spec.Input, err = json.Marshal(in); err != nil {
		return false, err
	}
	if mode.Affinity {
		spec.Affinity, spec.AffinityWaitSeconds = in.Conversation, float64(mode.WaitMillis)/1000
	}
	// Even an overloaded queue drains within the length of a run, so a longer wait means a stall.
	ctx, cancel := context.WithTimeout(ctx, b.cfg.warmUp()+b.cfg.Duration+drainWait)
	defer cancel()
	v, err := c.Submit(ctx, spec)
	if err != nil {
		return false, err
	}
	t, err := c.Wait(ctx, v.TaskID)
	if err != nil {
		return false, fmt.Errorf("wait for task %s: %w", v.TaskID, err)
	}
	if t.State != "completed" {
		return false, fmt.Errorf("task %s is %s: %s", t.TaskID, t.State, t.LastError)
	}
	return string(t.Result) == "true", nil
}

// stepSamples collects the finished steps of one mode.
type stepSamples struct {
	mu        sync.Mutex
	latencies []time.Duration
	warm      int
}

func (s *stepSamples) add(latency time.Duration, warm bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.latencies = append(s.latencies, latency); warm {
		s.warm++
	}
}

// summarize writes the statistics to m. Call it after the last add.
func (s *stepSamples) summarize(m *AffinityMode, duration time.Duration) error {
	if m.Steps = len(s.latencies); m.Steps == 0 {
		return errors.New("no step was submitted during the measurement; raise the duration or the load")
	}
	slices.Sort(s.latencies)
	var sum time.Duration
	for _, d := range s.latencies {
		sum += d
	}
	n := float64(m.Steps)
	m.PerSecond, m.WarmShare = n/duration.Seconds(), float64(s.warm)/n
	m.MeanMillis, m.P99Millis = 1000*sum.Seconds()/n, 1000*s.latencies[m.Steps*99/100].Seconds()
	return nil
}
