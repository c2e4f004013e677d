package bench

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/quorate/quorate/bench/internal/harness"
	"github.com/quorate/quorate/node/api"
)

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
