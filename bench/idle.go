package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
	qclient "github.com/quorate/quorate/node/client"
)

// IdleConfig configures [Idle]. Zero fields take their defaults.
type IdleConfig struct {
	Binary   string        // quorate executable; default is the current one
	Preset   string        // node preset: "edge" or empty
	Shards   int           // task shards; default 4, or 1 with a preset
	Agents   int           // agents connected over streams, spread across the nodes; at most 4096
	Sessions int           // idle coding agent sessions, each holding a task and a file; at most 4096
	Beating  int           // unconnected agents that send a heartbeat every 30 s; at most 20,000
	Together int           // heartbeats per request, as from agents on one host; default 1
	Settle   time.Duration // delay between cluster formation and measurement; default 5 s
	Duration time.Duration // default 20 s
	Profile  string        // directory for CPU profiles of the nodes
	JSON     bool
	Out      io.Writer
}

// IdleReport holds the resource use of three idle nodes.
type IdleReport struct {
	TaskShards       int        `json:"task_shards"`
	Agents           int        `json:"agents"`
	Sessions         int        `json:"sessions,omitempty"`
	Beating          int        `json:"heartbeat_agents,omitempty"`
	BestMillis       float64    `json:"best_agent_ms,omitempty"` // p50 latency of a best-agent query over HTTP
	Seconds          float64    `json:"duration_seconds"`
	Nodes            []IdleNode `json:"nodes"`
	GeneratorPercent float64    `json:"agents_core_percent"` // CPU of all agents, which run in this process; 100 is one core
}

// IdleNode holds the resource use of one idle node.
type IdleNode struct {
	NodeID      string  `json:"node_id"`
	CorePercent float64 `json:"core_percent"` // 100 is one core
	RSSMiB      float64 `json:"rss_mib"`
	OwnMiB      float64 `json:"own_mib"` // RSS excluding the mapped executable
}

// check applies the defaults, validates cfg and returns the nodes' arguments.
func (cfg *IdleConfig) check() ([]string, error) {
	var args []string
	if cfg.Preset != "" {
		args = []string{"--preset", cfg.Preset}
		cfg.Shards = cmp.Or(cfg.Shards, 1)
	}
	cfg.Shards = cmp.Or(cfg.Shards, 4)
	cfg.Settle, cfg.Duration = cmp.Or(cfg.Settle, 5*time.Second), cmp.Or(cfg.Duration, 20*time.Second)
	if cfg.Duration > maxDuration || cfg.Settle > maxDuration {
		return nil, fmt.Errorf("bench: duration %v, settle %v: want at most %v", cfg.Duration, cfg.Settle, maxDuration)
	}
	if cfg.Agents < 0 || cfg.Agents > maxAgents {
		return nil, fmt.Errorf("bench: idle: agents %d: want 0 to %d", cfg.Agents, maxAgents)
	}
	if cfg.Sessions < 0 || cfg.Sessions > maxAgents {
		return nil, fmt.Errorf("bench: idle: sessions %d: want 0 to %d", cfg.Sessions, maxAgents)
	}
	if cfg.Beating < 0 || cfg.Beating > maxBeating {
		return nil, fmt.Errorf("bench: idle: heartbeats of %d agents: want 0 to %d", cfg.Beating, maxBeating)
	}
	return args, nil
}

// Idle measures the CPU and memory use of three idle node processes.
func Idle(ctx context.Context, cfg IdleConfig) (IdleReport, error) {
	args, err := cfg.check()
	if err != nil {
		return IdleReport{}, err
	}
	if cfg.Profile != "" {
		args = append(args, "--profile", cfg.Profile)
	}
	if cfg.Together < 0 || cfg.Together > api.MaxBatch {
		return IdleReport{}, fmt.Errorf("bench: idle: %d heartbeats per request: want at most %d", cfg.Together, api.MaxBatch)
	}
	c, err := proc.Start(ctx, proc.Config{Binary: cfg.Binary, Shards: cfg.Shards, Args: args})
	if err != nil {
		return IdleReport{}, fmt.Errorf("bench: %w", err)
	}
	defer c.Close()
	r := IdleReport{TaskShards: cfg.Shards, Agents: cfg.Agents, Sessions: cfg.Sessions, Beating: cfg.Beating}
	if err := sessions(ctx, c, cfg.Sessions); err != nil {
		return r, err
	}
	disconnect, err := connectIdleAgents(ctx, c, cfg.Agents)
	if err != nil {
		return r, err
	}
	defer disconnect()
	silence, err := startHeartbeats(ctx, c, cfg.Beating, cfg.Together)
	if err != nil {
		return r, err
	}
	defer silence()
	if !pause(ctx, cfg.Settle) {
		return r, ctx.Err()
	}
	before, err := cpus(c)
	if err != nil {
		return r, err
	}
	start, self := time.Now(), selfCPU()
	if !pause(ctx, cfg.Duration) {
		return r, ctx.Err()
	}
	self = selfCPU() - self
	after, err := cpus(c)
	if err != nil {
		return r, err
	}
	r.Seconds = time.Since(start).Seconds()
	r.GeneratorPercent = 100 * self.Seconds() / r.Seconds
	for i, n := range c.Nodes() {
		rss, err := n.Process().RSS()
		own, err2 := n.Process().OwnRSS()
		if err = errors.Join(err, err2); err != nil {
			return r, fmt.Errorf("bench: %w", err)
		}
		r.Nodes = append(r.Nodes, IdleNode{n.ID, 100 * (after[i] - before[i]).Seconds() / r.Seconds, float64(rss) / (1 << 20), float64(own) / (1 << 20)})
	}
	if cfg.Beating > 0 {
		if r.BestMillis, err = bestAgent(ctx, c); err != nil {
			return r, err
		}
	}
	if cfg.Profile != "" {
		if err := c.Stop(ctx); err != nil { // nodes write their profiles at shutdown
			return r, fmt.Errorf("bench: %w", err)
		}
	}
	return r, r.print(cfg)
}

// sessionHolds is the duration of a session's lease and file reservation.
const sessionHolds = 15 * time.Minute

// sessions registers n coding agents the way their hooks do. Each holds a task and reserves one
// file in a shared repository.
func sessions(ctx context.Context, c *proc.Cluster, n int) error {
	q, err := qclient.New(qclient.Config{URLs: c.URLs()})
	if err != nil {
		return fmt.Errorf("bench: %w", err)
	}
	defer q.Close()
	for i := range n {
		id := fmt.Sprintf("session-%d", i+1)
		_, err := q.Register(ctx, api.Manifest{AgentID: id, Capabilities: []api.Capability{{Action: "continue", Target: id}}})
		if err == nil {
			_, err = q.Submit(ctx, api.TaskSpec{Action: "continue", Target: id, LeaseSeconds: sessionHolds.Seconds()})
		}
		var got api.Leases
		if err == nil {
			got, err = q.Lease(ctx, api.LeaseRequest{AgentID: id, Max: 1, WaitSeconds: 10})
		}
		if err == nil && len(got.Tasks) != 1 {
			err = fmt.Errorf("%s has no task", id)
		}
		if err == nil {
			_, err = q.Reserve(ctx, api.NewReservation{AgentID: id, TaskID: got.Tasks[0].TaskID, Repository: "example.org/shop", Paths: []string{id + ".go"}, TTLSeconds: sessionHolds.Seconds()}, 0)
		}
		if err != nil {
			return fmt.Errorf("bench: sessions: %w", err)
		}
	}
	return nil
}

// connectIdleAgents connects n idle agents, each on its own connection, and waits until the nodes report all
// of them.
func connectIdleAgents(ctx context.Context, c *proc.Cluster, n int) (disconnect func(), err error) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	disconnect = func() {
		cancel()
		running.Wait()
	}
	urls := c.URLs()
	for i := range n {
		q, err := qclient.New(qclient.Config{URLs: startingAt(urls, i)})
		if err != nil {
			disconnect()
			return nil, fmt.Errorf("bench: %w", err)
		}
		running.Go(func() {
			defer q.Close()
			_ = q.Work(ctx, api.Manifest{AgentID: fmt.Sprintf("idle-%d", i+1), Capabilities: []api.Capability{{Action: "bench", Target: "task"}}},
				func(context.Context, *qclient.Task) (any, error) { return nil, nil })
		})
	}
	for connected := 0; connected < n; {
		if !pause(ctx, 10*retryPause) {
			disconnect()
			return nil, fmt.Errorf("bench: %w", ctx.Err())
		}
		connected = 0
		for _, u := range urls {
			m, err := scrape(ctx, http.DefaultClient, u, "quorate_l3_agent_sessions")
			if err != nil {
				disconnect()
				return nil, err
			}
			connected += int(m.GetGauge().GetValue())
		}
	}
	return disconnect, nil
}

func (r IdleReport) print(cfg IdleConfig) error {
	if cfg.Out == nil {
		return nil
	}
	if cfg.JSON {
		return encode(cfg.Out, r)
	}
	fmt.Fprintf(cfg.Out, "three idle nodes, %d task shards and the control shard, %.0f s\n", r.TaskShards, r.Seconds)
	if r.Agents > 0 {
		fmt.Fprintf(cfg.Out, "  %d agents connected; the agents' process uses %.2f %% of a core\n", r.Agents, r.GeneratorPercent)
	}
	if r.Sessions > 0 {
		fmt.Fprintf(cfg.Out, "  %d sessions of coding agents, each with a task and a file\n", r.Sessions)
	}
	if r.Beating > 0 {
		fmt.Fprintf(cfg.Out, "  %d agents send a heartbeat every %.0f s; a best-agent query over HTTP takes %.1f ms (p50)\n", r.Beating, beatEvery.Seconds(), r.BestMillis)
	}
	for _, n := range r.Nodes {
		fmt.Fprintf(cfg.Out, "  %s  %.2f %% of a core, %.0f MiB resident, %.0f excluding the executable\n", n.NodeID, n.CorePercent, n.RSSMiB, n.OwnMiB)
	}
	return nil
}
