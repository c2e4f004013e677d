package bench

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"runtime"
	"slices"
	"time"

	"github.com/quorate/quorate/bench/internal/harness"
	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
	qclient "github.com/quorate/quorate/node/client"
)

// ActionsConfig configures [Actions]. Zero fields take their defaults.
type ActionsConfig struct {
	// Binary is the quorate executable for the nodes. The default is the running executable.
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

// ActionsReport holds the results of one run. Each action is an auto-approved exactly_once task. The agent
// declares the action and gets permission to run it once a quorum has fsynced the lease. The agent then
// confirms the action, which needs a second quorum fsync.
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

// Actions measures exactly_once actions on three node processes.
func Actions(ctx context.Context, cfg ActionsConfig) (ActionsReport, error) {
	cfg.Duration, cfg.WarmUp, cfg.Batch = cmp.Or(cfg.Duration, 10*time.Second), cmp.Or(cfg.WarmUp, 2*time.Second), cmp.Or(cfg.Batch, 128)
	if cfg.Rate == 0 {
		cfg.Agents = cmp.Or(cfg.Agents, 12)
	}
	cfg.Agents = cmp.Or(cfg.Agents, 6)
	if err := errors.Join(within("batch", cfg.Batch, 1, api.MaxBatch), within("agents", cfg.Agents, 1, 1024),
		within("rate", cfg.Rate, 0, maxRate), within("duration", cfg.Duration, 0, maxDuration)); err != nil {
		return ActionsReport{}, err
	}
	nodes := proc.Config{Binary: cfg.Binary, Shards: -1, Args: []string{"--auto-approve", "bench:action"}}
	return onNodes(ctx, nodes, output{cfg.Profile, cfg.JSON, cfg.Out}, func(cluster *proc.Cluster) (ActionsReport, error) {
		clients, err := dial(cluster, cfg.Agents, qclient.Config{Patience: callTimeout})
		if err != nil {
			return ActionsReport{}, err
		}
		defer clients.close()
		m := &actions{cfg: cfg, callers: newCallers(cluster)}
		got, err := m.run(ctx, cfg.Agents, cfg.WarmUp, cfg.Duration, func(ctx context.Context, i int) { m.agent(ctx, clients[i], fmt.Sprint("bench-", i+1)) })
		return ActionsReport{Rate: cfg.Rate, Batch: cfg.Batch, Agents: cfg.Agents, Seconds: got.seconds, Confirmed: got.completed, PerSecond: got.perSecond,
			Go: m.takeLag.quantiles(), Latency: m.endLag.quantiles(), NodesCoreMicros: got.nodesMicros,
			GeneratorCoreMicros: got.generatorMicros, Cores: runtime.NumCPU(), Refused: m.refused.Load()}, err
	})
}

// actions is the state shared by the agents of one run.
type actions struct {
	*callers
	cfg ActionsConfig
}

// take returns an agent's next batch of actions and their scheduled times. In an open loop, it waits until
// an action is due.
func (m *actions) take(ctx context.Context) (first int64, dues []time.Duration) {
	if m.cfg.Rate == 0 {
		dues = slices.Repeat([]time.Duration{m.Since()}, m.cfg.Batch)
		return m.next.Add(int64(len(dues))) - int64(len(dues)), dues
	}
	due := func(seq int64) time.Duration { return time.Duration(seq * int64(time.Second) / int64(m.cfg.Rate)) }
	for {
		next, now := m.next.Load(), m.Since()
		ready := int64(now.Seconds()*float64(m.cfg.Rate)) - next + 1
		if ready <= 0 {
			if !harness.Sleep(ctx, due(next)-now) {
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
			if ctx.Err() == nil {
				m.refused.Add(int64(len(list)))
			}
			harness.Sleep(ctx, retryPause)
			continue
		}
		m.Taken(dues)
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
				m.completed.Add(1)
			} else {
				m.refused.Add(1)
			}
		}
		if err == nil {
			m.record(&m.endLag, m.Since(), dues[:len(done)])
		}
	}
}

func (r ActionsReport) print(out io.Writer) {
	fmt.Fprintf(out, "three nodes, exactly_once: intent with its lease, and confirmation, each fsynced on a quorum; %d agents, batches of up to %d, %s; %d cores\n", r.Agents, r.Batch, describeLoop(r.Rate), r.Cores)
	fmt.Fprintf(out, "  actions               %.0f /s (%d in %.1f s)\n", r.PerSecond, r.Confirmed, r.Seconds)
	r.Go.printSinceDue(out, "go")
	r.Latency.printSinceDue(out, "confirmed")
	printCost(out, "action", r.NodesCoreMicros, r.GeneratorCoreMicros, r.Refused)
}
