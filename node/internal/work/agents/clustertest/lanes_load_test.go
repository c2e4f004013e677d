//go:build integration

package clustertest_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// Conversations arrive at 95 % of the rate that the agents could serve if every step started cold. With a wait of
// one cold start, nearly every step but the first starts warm.
func TestConversationsStayWarm(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds, cases, tasks or bytes")
	}
	const agents, steps, conversations, step = 30, 20, 60, 200 * time.Millisecond
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		var mu sync.Mutex
		var warm int
		var latency time.Duration
		servedBy, done := map[string]string{}, map[string]chan struct{}{}
		for i := range agents {
			name := fmt.Sprint("agent-", i)
			c.StartWorker(c.ClientOf(c.Nodes[i%3]), client.WorkConfig{Manifest: nodetest.Manifest(name, 0, "chat:reply"),
				Handler: func(_ context.Context, task *client.Task) (any, error) {
					mu.Lock()
					work, finished := 2*step, done[task.Affinity]
					if servedBy[task.Affinity] == name {
						work, warm = step, warm+1
					}
					servedBy[task.Affinity] = name
					mu.Unlock()
					time.Sleep(work) // the simulated task, in virtual time
					finished <- struct{}{}
					return nil, nil
				}})
		}
		c.Advance(settleTime)
		var wg sync.WaitGroup
		random := rand.New(rand.NewPCG(1, 2))
		for i := range conversations {
			key, finished, think := fmt.Sprint("conversation-", i), make(chan struct{}, 1), rand.New(rand.NewPCG(3, uint64(i)))
			mu.Lock()
			done[key] = finished
			mu.Unlock()
			wg.Go(func() {
				for range steps {
					began := time.Now()
					if _, err := c.Nodes[i%3].Submit(t.Context(), []api.TaskSpec{chat(key, step.Seconds())}, "test"); err != nil {
						t.Error(err)
						return
					}
					<-finished
					mu.Lock()
					latency += time.Since(began)
					mu.Unlock()
					time.Sleep(step/2 + time.Duration(think.Int64N(int64(step)))) // the user's think time, in virtual time
				}
			})
			time.Sleep(time.Duration(random.ExpFloat64() * float64(2*step*steps) / (.95 * agents))) // Poisson arrivals, in virtual time
		}
		wg.Wait()
		share, mean := float64(warm)/(conversations*steps), latency/(conversations*steps)
		if t.Logf("%.0f %% warm, mean latency %v", 100*share, mean); share < .8 || mean > 2*step*70/100 {
			t.Error("want at least 80 % warm starts, and at most 0.7 of the latency of a cold step") // thieves are sampled at random
		}
	})
}
