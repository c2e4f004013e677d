//go:build integration

package clustertest_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/internal/nodetest"
)

var shortJob = api.TaskSpec{Action: "job", Target: "x", LeaseSeconds: 3}

// The worker gives up while the shard has no leader, but the next leader honours the lease.
func TestUnacknowledgedSuspensionReleasesTheTask(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 1}, func(t *testing.T, c *nodetest.Cluster) {
		n, started := c.Follower(1), make(chan struct{}, 10)
		c.StartWorker(c.ClientOf(n), worker("a", func(ctx context.Context, _ *client.Task) (any, error) {
			started <- struct{}{}
			return 1, durable.Sleep(ctx, "nap", 10*time.Second)
		}))
		id := c.Submit(shortJob)
		<-started
		c.Advance(50 * time.Millisecond) // the sleep is saved, but the task is not suspended yet
		others := c.Running(n)
		for _, x := range others {
			x.Kill()
		}
		c.Advance(5 * time.Second)
		others[0].Restart()
		others[1].Restart()
		expect(t, c.AwaitState(id, "completed"), "1", 1)
	})
}

func TestProxyOutageIsNotSaved(t *testing.T) {
	nodetest.Run(t, oneNode, func(t *testing.T, c *nodetest.Cluster) {
		started := make(chan struct{}, 10)
		c.StartWorker(c.Admin, worker("a", func(ctx context.Context, _ *client.Task) (any, error) {
			_, err := durable.Do(ctx, "call", func(ctx context.Context) (int, error) {
				p, _ := durable.Proxy(ctx, "model")
				started <- struct{}{}
				c.Advance(time.Second)
				resp, err := p.HTTPClient.Get(p.BaseURL)
				if err != nil {
					return 0, err
				}
				resp.Body.Close()
				return 0, errors.New("provider")
			})
			if saved, ok := errors.AsType[*durable.StepError](err); ok {
				return saved.Message, nil
			}
			return nil, err
		}))
		id := c.Submit(api.TaskSpec{Action: "job", Target: "x"})
		<-started
		c.Nodes[0].Kill()
		c.Advance(5 * time.Second)
		c.Nodes[0].Restart()
		expect(t, c.AwaitState(id, "completed"), `"provider"`, 1)
	})
}

func TestLeaseExpiresAfterARejectedSettlement(t *testing.T) {
	nodetest.Run(t, oneNode, func(t *testing.T, c *nodetest.Cluster) {
		cfg := worker("a", nil)
		cfg.Perform = func(_ context.Context, task *client.Task) api.Settlement {
			if task.Attempt == 1 {
				return api.Settlement{Verdict: api.VerdictRelease, NoRetry: true}
			}
			return api.Settlement{Verdict: api.VerdictComplete, Result: []byte("1")}
		}
		c.StartWorker(c.Admin, cfg)
		expect(t, c.AwaitState(c.Submit(shortJob), "completed"), "1", 2)
	})
}

func TestBatchEndsEveryAttempt(t *testing.T) {
	nodetest.Run(t, oneNode, func(t *testing.T, c *nodetest.Cluster) {
		timed := shortJob
		timed.AttemptTimeoutSeconds = 1
		ids := []string{c.Submit(timed), c.Submit(shortJob)}
		c.StartWorker(c.Admin, client.WorkConfig{Manifest: nodetest.Manifest("a", 2, "job:*"), Batch: func(_ context.Context, tasks []client.Task) (list []api.Settlement) {
			if tasks[0].Attempt == 1 {
				c.Advance(2 * time.Second)
				return nil
			}
			for _, task := range tasks {
				list = append(list, api.Settlement{TaskID: task.TaskID, Epoch: task.Epoch, Verdict: api.VerdictComplete, Result: []byte("1")})
			}
			return list
		}})
		for _, id := range ids {
			expect(t, c.AwaitState(id, "completed"), "1", 2)
		}
	})
}
