package bench

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
	qclient "github.com/quorate/quorate/node/client"
)

// Parameters of the heartbeat load. Each agent sends its heartbeats to one node.
const (
	beatEvery  = 30 * time.Second
	beatCalls  = 16 // concurrent requests
	maxBeating = 20_000
)

// bestAgentQueries is the number of best-agent queries to time.
const bestAgentQueries = 100

// bestAgent returns the median latency of a query for the best-ranked agent, sampled across all
// nodes.
func bestAgent(ctx context.Context, c *proc.Cluster) (millis float64, err error) {
	took := make([]time.Duration, bestAgentQueries)
	for i := range c.Nodes() {
		q, err := qclient.New(qclient.Config{URLs: startingAt(c.URLs(), i)})
		if err != nil {
			return 0, fmt.Errorf("bench: %w", err)
		}
		defer q.Close()
		for k := i; k < bestAgentQueries; k += len(c.Nodes()) {
			began := time.Now()
			page, err := q.Agents(ctx, api.AgentFilter{Action: "bench", Target: "all", Limit: 1})
			if took[k] = time.Since(began); err != nil || len(page.Agents) != 1 {
				return 0, fmt.Errorf("bench: best-agent query returned %d agents: %w", len(page.Agents), err)
			}
		}
	}
	slices.Sort(took)
	return took[bestAgentQueries/2].Seconds() * 1000, nil
}

// startHeartbeats registers n agents and sends their heartbeats, spread evenly over time. together is the
// number of heartbeats per request.
func startHeartbeats(ctx context.Context, c *proc.Cluster, n, together int) (stop func(), err error) {
	if n == 0 {
		return func() {}, nil
	}
	ctx, cancel := context.WithCancel(ctx)
	var at []*qclient.Client
	var running sync.WaitGroup
	stop = func() {
		cancel()
		running.Wait()
		for _, q := range at {
			q.Close()
		}
	}
	for i := range c.Nodes() {
		q, err := qclient.New(qclient.Config{URLs: startingAt(c.URLs(), i)})
		if err != nil {
			stop()
			return nil, fmt.Errorf("bench: %w", err)
		}
		at = append(at, q)
	}
	id := func(i int) string { return fmt.Sprint("beats-", i) }
	var failed atomic.Pointer[error]
	each := func(n int, fn func(i int) error) { eachOf(ctx, n, fn, &failed) }
	each(n, func(i int) error {
		_, err := at[i%len(at)].Register(ctx, api.Manifest{AgentID: id(i), Capabilities: []api.Capability{{Action: "bench", Target: "all"}}})
		return err
	})
	if err := failed.Load(); err != nil {
		stop()
		return nil, fmt.Errorf("bench: heartbeats: %w", *err)
	}
	rounds, beat := n, func(i int) error {
		_, err := at[i%len(at)].Heartbeat(ctx, id(i), api.Heartbeat{Load: 0.3 + 0.2*rand.Float64(), CurrentTasks: 1})
		return err
	}
	if together > 1 {
		rounds, beat = (n+together-1)/together, func(k int) error {
			var list []api.AgentHeartbeat
			for i := k * together; i < min(n, (k+1)*together); i++ {
				list = append(list, api.AgentHeartbeat{AgentID: id(i), Load: 0.3 + 0.2*rand.Float64(), CurrentTasks: 1})
			}
			_, err := at[k%len(at)].Heartbeats(ctx, list)
			return err
		}
	}
	each(rounds, beat) // the first heartbeat changes the agent's state, so send it before measuring
	running.Go(func() {
		for ctx.Err() == nil {
			began := time.Now()
			each(rounds, func(i int) error {
				pause(ctx, time.Until(began.Add(beatEvery*time.Duration(i)/time.Duration(rounds))))
				return beat(i)
			})
			pause(ctx, time.Until(began.Add(beatEvery)))
		}
	})
	return stop, nil
}

// eachOf calls fn n times from beatCalls goroutines, stopping at the first error.
func eachOf(ctx context.Context, n int, fn func(i int) error, failed *atomic.Pointer[error]) {
	var next atomic.Int64
	var callers sync.WaitGroup
	for range beatCalls {
		callers.Go(func() {
			for i := int(next.Add(1)) - 1; i < n && ctx.Err() == nil && failed.Load() == nil; i = int(next.Add(1)) - 1 {
				if err := fn(i); err != nil && ctx.Err() == nil {
					failed.Store(&err)
				}
			}
		})
	}
	callers.Wait()
}
