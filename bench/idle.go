package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/quorate/quorate/bench/internal/harness"
	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
	qclient "github.com/quorate/quorate/node/client"
)

// IdleConfig configures [Idle]. Zero fields take their defaults.
type IdleConfig struct {
	Binary   string        // quorate executable; default is the running executable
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

// Idle measures the CPU and memory use of three idle node processes.
func Idle(ctx context.Context, cfg IdleConfig) (IdleReport, error) {
	var args []string
	if cfg.Preset != "" {
		args = []string{"--preset", cfg.Preset}
		cfg.Shards = cmp.Or(cfg.Shards, 1)
	}
	cfg.Shards, cfg.Settle, cfg.Duration = cmp.Or(cfg.Shards, 4), cmp.Or(cfg.Settle, 5*time.Second), cmp.Or(cfg.Duration, 20*time.Second)
	if err := errors.Join(within("duration", max(cfg.Duration, 0), 0, maxDuration), within("settle", max(cfg.Settle, 0), 0, maxDuration),
		within("agents", cfg.Agents, 0, maxAgents), within("sessions", cfg.Sessions, 0, maxAgents),
		within("heartbeat agents", cfg.Beating, 0, maxHeartbeatAgents), within("heartbeats per request", cfg.Together, 0, api.MaxBatch)); err != nil {
		return IdleReport{}, err
	}
	nodes := proc.Config{Binary: cfg.Binary, Shards: cfg.Shards, Args: args}
	return onNodes(ctx, nodes, output{cfg.Profile, cfg.JSON, cfg.Out}, func(c *proc.Cluster) (IdleReport, error) { return measureIdle(ctx, cfg, c) })
}

func measureIdle(ctx context.Context, cfg IdleConfig, c *proc.Cluster) (IdleReport, error) {
	r := IdleReport{TaskShards: cfg.Shards, Agents: cfg.Agents, Sessions: cfg.Sessions, Beating: cfg.Beating}
	clients, err := dial(c, len(c.Nodes()), qclient.Config{})
	if err != nil {
		return r, err
	}
	defer clients.close()
	var agents sync.WaitGroup
	defer agents.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := startSessions(ctx, clients[0], cfg.Sessions); err != nil {
		return r, err
	}
	if err := connectIdleAgents(ctx, &agents, c, cfg.Agents); err != nil {
		return r, err
	}
	if err := startHeartbeats(ctx, &agents, clients, cfg.Beating, cfg.Together); err != nil {
		return r, err
	}
	m := NewMeter(MeterConfig{})
	harness.Sleep(ctx, cfg.Settle)
	before, errBefore := m.mark(c.Nodes())
	harness.Sleep(ctx, cfg.Duration)
	after, errAfter := m.mark(c.Nodes())
	if err := cmp.Or(ctx.Err(), errBefore, errAfter); err != nil {
		return r, err
	}
	r.Seconds = (after.at - before.at).Seconds()
	r.GeneratorPercent = 100 * (after.self - before.self).Seconds() / r.Seconds
	for i, n := range c.Nodes() {
		rss, err := n.Process().RSS()
		own, errOwn := n.Process().OwnRSS()
		if err = errors.Join(err, errOwn); err != nil {
			return r, fmt.Errorf("bench: %w", err)
		}
		r.Nodes = append(r.Nodes, IdleNode{n.ID, 100 * (after.byNode[i] - before.byNode[i]).Seconds() / r.Seconds, float64(rss) / (1 << 20), float64(own) / (1 << 20)})
	}
	if cfg.Beating > 0 {
		r.BestMillis, err = bestAgent(ctx, clients)
	}
	return r, err
}

// sessionLease is the duration of a session's lease and file reservation.
const sessionLease = 15 * time.Minute

// startSessions registers n coding agents the way their hooks do. Each holds a task and reserves one
// file in a shared repository.
func startSessions(ctx context.Context, q *qclient.Client, n int) error {
	for i := range n {
		id := fmt.Sprintf("session-%d", i+1)
		_, err := q.Register(ctx, manifest(id, "continue:"+id))
		if err == nil {
			_, err = q.Submit(ctx, api.TaskSpec{Action: "continue", Target: id, LeaseSeconds: sessionLease.Seconds()})
		}
		var got api.Leases
		if err == nil {
			got, err = q.Lease(ctx, api.LeaseRequest{AgentID: id, Max: 1, WaitSeconds: 10})
		}
		if err == nil && len(got.Tasks) != 1 {
			err = fmt.Errorf("%s has no task", id)
		}
		if err == nil {
			_, err = q.Reserve(ctx, api.NewReservation{AgentID: id, TaskID: got.Tasks[0].TaskID, Repository: "example.org/shop", Paths: []string{id + ".go"}, TTLSeconds: sessionLease.Seconds()}, 0)
		}
		if err != nil {
			return fmt.Errorf("bench: sessions: %w", err)
		}
	}
	return nil
}

// connectIdleAgents connects n idle agents, each on its own connection, and waits until the nodes
// report all of them. They disconnect when ctx is done.
func connectIdleAgents(ctx context.Context, running *sync.WaitGroup, c *proc.Cluster, n int) error {
	clients, err := dial(c, n, qclient.Config{})
	if err != nil {
		return err
	}
	for i, q := range clients {
		running.Go(func() {
			defer q.Close()
			_ = q.Work(ctx, manifest(fmt.Sprint("idle-", i+1), capability), func(context.Context, *qclient.Task) (any, error) { return nil, nil })
		})
	}
	for connected := 0; connected < n; {
		harness.Sleep(ctx, 10*retryPause)
		connected = 0
		for _, node := range c.Nodes() {
			m, err := scrape(ctx, node, "quorate_l3_agent_sessions")
			if err != nil {
				return err
			}
			connected += int(m.GetGauge().GetValue())
		}
	}
	return nil
}

func (r IdleReport) print(out io.Writer) {
	fmt.Fprintf(out, "three idle nodes, %d task shards and the control shard, %.0f s\n", r.TaskShards, r.Seconds)
	if r.Agents > 0 {
		fmt.Fprintf(out, "  %d agents connected; the agents' process uses %.2f %% of a core\n", r.Agents, r.GeneratorPercent)
	}
	if r.Sessions > 0 {
		fmt.Fprintf(out, "  %d sessions of coding agents, each with a task and a file\n", r.Sessions)
	}
	if r.Beating > 0 {
		fmt.Fprintf(out, "  %d agents send a heartbeat every %.0f s; a best-agent query over HTTP takes %.1f ms (p50)\n", r.Beating, heartbeatInterval.Seconds(), r.BestMillis)
	}
	for _, n := range r.Nodes {
		fmt.Fprintf(out, "  %s  %.2f %% of a core, %.0f MiB resident, %.0f excluding the executable\n", n.NodeID, n.CorePercent, n.RSSMiB, n.OwnMiB)
	}
}

// Parameters of the heartbeat load. Each agent sends its heartbeats to one node.
const (
	heartbeatInterval  = 30 * time.Second
	heartbeatCalls     = 16 // concurrent requests
	maxHeartbeatAgents = 20_000
)

// bestAgentQueries is the number of best-agent queries to time.
const bestAgentQueries = 100

// bestAgent returns the median latency of a query for the best-ranked agent, sampled across all
// nodes.
func bestAgent(ctx context.Context, clients clientSet) (millis float64, err error) {
	took := make([]time.Duration, bestAgentQueries)
	for i := range took {
		began := time.Now()
		page, err := clients.at(i).Agents(ctx, api.AgentFilter{Action: "bench", Target: "all", Limit: 1})
		if took[i] = time.Since(began); err != nil || len(page.Agents) != 1 {
			return 0, fmt.Errorf("bench: best-agent query returned %d agents: %w", len(page.Agents), err)
		}
	}
	return medianMillis(took), nil
}

// startHeartbeats registers n agents and sends their heartbeats, spread evenly over time, until ctx
// is done. perRequest is the number of heartbeats in each request.
func startHeartbeats(ctx context.Context, running *sync.WaitGroup, clients clientSet, n, perRequest int) error {
	id := func(i int) string { return fmt.Sprint("beats-", i) }
	requests, send := n, func(ctx context.Context, i int) error {
		_, err := clients.at(i).Heartbeat(ctx, id(i), api.Heartbeat{Load: 0.3 + 0.2*rand.Float64(), CurrentTasks: 1})
		return err
	}
	if perRequest > 1 {
		requests, send = (n+perRequest-1)/perRequest, func(ctx context.Context, k int) error {
			var list []api.AgentHeartbeat
			for i := k * perRequest; i < min(n, (k+1)*perRequest); i++ {
				list = append(list, api.AgentHeartbeat{AgentID: id(i), Load: 0.3 + 0.2*rand.Float64(), CurrentTasks: 1})
			}
			_, err := clients.at(k).Heartbeats(ctx, list)
			return err
		}
	}
	err := harness.ForEach(ctx, heartbeatCalls, n, func(ctx context.Context, i int) error {
		_, err := clients.at(i).Register(ctx, manifest(id(i), "bench:all"))
		return err
	})
	if err == nil { // the first heartbeat changes the agent's state, so send it before measuring
		err = harness.ForEach(ctx, heartbeatCalls, requests, send)
	}
	if err != nil {
		return fmt.Errorf("bench: heartbeats: %w", err)
	}
	running.Go(func() {
		for ctx.Err() == nil {
			began := time.Now()
			_ = harness.ForEach(ctx, heartbeatCalls, requests, func(ctx context.Context, i int) error { // a failure ends only this round
				harness.Sleep(ctx, time.Until(began.Add(heartbeatInterval*time.Duration(i)/time.Duration(requests))))
				return send(ctx, i)
			})
			harness.Sleep(ctx, time.Until(began.Add(heartbeatInterval)))
		}
	})
	return nil
}
