package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"runtime"
	"sync"
	"time"

	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
	qclient "github.com/quorate/quorate/node/client"
)

// ActionsConfig configures [Actions]. Zero fields take their defaults.
type ActionsConfig struct {
	// Binary is the quorate executable for the nodes. The default is the current one.
	Binary string
	// Duration is the measured period (default 10 s), which follows WarmUp (default 2 s).
	Duration, WarmUp time.Duration
	// Rate is the open-loop rate in actions per second. Zero runs a closed loop at maximum
	// throughput.
	Rate int
	// Batch is the maximum number of actions per request. The default is 128.
	Batch int
	// Agents is the number of concurrent agents, each with one request in flight. The default is
	// two per node if Rate is set, and four per node otherwise.
	Agents  int
	Profile string // optional directory for the nodes' CPU profiles
	JSON    bool
	Out     io.Writer
}

// ActionsReport holds the results of one run. Each action is an auto-approved exactly_once intent.
// The agent declares it, receives the go decision once a quorum has fsynced the lease, and then
// confirms it, which needs a second quorum fsync.
type ActionsReport struct {
	Rate                int       `json:"rate_per_second"`
	Batch               int       `json:"batch"`
	Agents              int       `json:"agents"`
	Seconds             float64   `json:"duration_seconds"`
	Confirmed           int64     `json:"confirmed"`
	PerSecond           float64   `json:"actions_per_second"`
	Go                  Quantiles `json:"due_to_go"`
	Latency             Quantiles `json:"due_to_confirmed"`
	NodesCoreMicros     float64   `json:"nodes_core_us_per_action"`
	GeneratorCoreMicros float64   `json:"generator_core_us_per_action"`
	Cores               int       `json:"cores"`
	Refused             int64     `json:"refused_or_lost"`
}

func (c ActionsConfig) withDefaults() (ActionsConfig, error) {
	if c.Duration == 0 {
		c.Duration = 10 * time.Second
	}
	if c.WarmUp == 0 {
		c.WarmUp = 2 * time.Second
	}
	if c.Batch == 0 {
		c.Batch = 128
	}
	if c.Agents == 0 {
		c.Agents = 6
		if c.Rate == 0 {
			c.Agents = 12
		}
	}
	if c.Out == nil {
		c.Out = io.Discard
	}
	if c.Batch < 1 || c.Batch > api.MaxBatch || c.Agents < 1 || c.Agents > 1024 || c.Rate < 0 || c.Rate > maxRate || c.Duration < 0 || c.Duration > maxDuration {
		return c, errors.New("bench: actions: batch and agents must be 1 to 1024, rate at most 1000000, and duration at most 1h")
	}
	return c, nil
}

// Actions measures exactly_once actions on three node processes.
func Actions(ctx context.Context, cfg ActionsConfig) (ActionsReport, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return ActionsReport{}, err
	}
	return report(ctx, proc.Config{Binary: cfg.Binary, Shards: -1, Args: []string{"--auto-approve", "bench:action"}}, cfg.Profile, cfg.Out, cfg.JSON, func(c *callers) (ActionsReport, error) {
		return (&actions{cfg: cfg, callers: c}).run(ctx)
	})
}

// actions is the state shared by the agents of one run.
type actions struct {
	*callers
	cfg    ActionsConfig
	goLag  latencies
	endLag latencies
}

func (m *actions) run(ctx context.Context) (ActionsReport, error) {
	work, stop := context.WithCancel(ctx)
	defer stop()
	var agents sync.WaitGroup
	urls := m.cluster.URLs()
	for i := range m.cfg.Agents {
		c, err := qclient.New(qclient.Config{URLs: startingAt(urls, i), Patience: callTimeout})
		if err != nil {
			return ActionsReport{}, err
		}
		defer c.Close()
		agents.Go(func() { m.agent(work, c, fmt.Sprint("bench-", i+1)) })
	}
	got, err := m.measure(ctx, m.cfg.WarmUp, m.cfg.Duration, &m.endLag)
	stop()
	agents.Wait()
	if err != nil {
		return ActionsReport{}, err
	}
	return ActionsReport{Rate: m.cfg.Rate, Batch: m.cfg.Batch, Agents: m.cfg.Agents, Seconds: got.seconds, Confirmed: got.completed, PerSecond: got.perSecond,
		Go: m.goLag.quantiles(), Latency: m.endLag.quantiles(), NodesCoreMicros: got.nodesMicros,
		GeneratorCoreMicros: got.generatorMicros, Cores: runtime.NumCPU(), Refused: m.refused.Load()}, nil
}

// take returns an agent's next batch of actions and their scheduled times. In an open loop, it
// waits until one is due.
func (m *actions) take(ctx context.Context) (first int64, dues []time.Duration) {
	if m.cfg.Rate == 0 {
		dues = make([]time.Duration, m.cfg.Batch)
		now := m.since()
		for i := range dues {
			dues[i] = now
		}
		return m.next.Add(int64(len(dues))) - int64(len(dues)), dues
	}
	due := func(seq int64) time.Duration { return time.Duration(seq * int64(time.Second) / int64(m.cfg.Rate)) }
	for {
		next, now := m.next.Load(), m.since()
		ready := int64(now.Seconds()*float64(m.cfg.Rate)) - next + 1
		if ready <= 0 {
			if !pause(ctx, due(next)-now) {
				return 0, nil
			}
			continue
		}
		n := min(ready, int64(m.cfg.Batch))
		if !m.next.CompareAndSwap(next, next+n) {
			continue
		}
		for i := range n {
			dues = append(dues, due(next+i))
		}
		return next, dues
	}
}

// agent declares actions and immediately confirms them.
func (m *actions) agent(ctx context.Context, c *qclient.Client, id string) {
	for ctx.Err() == nil {
		first, dues := m.take(ctx)
		if len(dues) == 0 {
			return
		}
		list := make([]api.ActionRequest, len(dues))
		for i := range list {
			list[i] = api.ActionRequest{AgentID: id, TaskSpec: api.TaskSpec{Action: "bench", Target: "action", Guarantee: "exactly_once",
				IdempotencyKey: fmt.Sprint("action-", first+int64(i)), Verify: json.RawMessage(`{"action":"check"}`), Input: json.RawMessage(`{"fill":"xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx"}`)}}
		}
		verdicts, err := c.DeclareBatch(ctx, list)
		if err != nil {
			if ctx.Err() != nil {
				return
			}
			if m.refused.Add(int64(len(list))); !pause(ctx, retryPause) {
				return
			}
			continue
		}
		m.record(&m.goLag, dues)
		settle := make([]api.Settlement, 0, len(verdicts))
		for _, v := range verdicts {
			if v.Decision == api.DecisionGo {
				settle = append(settle, api.Settlement{TaskID: v.TaskID, Epoch: v.Epoch, Verdict: "complete", Result: result})
			} else {
				m.refused.Add(1)
			}
		}
		done, err := c.Settle(context.WithoutCancel(ctx), id, settle) // confirm every approved action, even during shutdown
		for _, v := range done {
			if v.Error == nil {
				m.done.Add(1)
			} else {
				m.refused.Add(1)
			}
		}
		if err == nil {
			m.record(&m.endLag, dues[:len(done)])
		}
	}
}

func (r ActionsReport) print(out io.Writer) {
	load := "closed loop"
	if r.Rate > 0 {
		load = fmt.Sprintf("open loop, %d/s", r.Rate)
	}
	fmt.Fprintf(out, "three nodes, exactly_once: intent with its lease, and confirmation, each fsynced on a quorum; %d agents, batches of up to %d, %s; %d cores\n", r.Agents, r.Batch, load, r.Cores)
	fmt.Fprintf(out, "  actions               %.0f /s (%d in %.1f s)\n", r.PerSecond, r.Confirmed, r.Seconds)
	for _, l := range []struct {
		name string
		q    Quantiles
	}{{"go", r.Go}, {"confirmed", r.Latency}} {
		fmt.Fprintf(out, "  %-21s p50 %.1f  p99 %.1f  p99.9 %.1f  max %.1f ms after it was due\n", l.name, l.q.P50Millis, l.q.P99Millis, l.q.P999Millis, l.q.MaxMillis)
	}
	fmt.Fprintf(out, "  CPU per action        nodes %.1f core-µs, generator %.1f core-µs\n", r.NodesCoreMicros, r.GeneratorCoreMicros)
	if r.Refused > 0 {
		fmt.Fprintf(out, "  refused or lost       %d\n", r.Refused)
	}
}
