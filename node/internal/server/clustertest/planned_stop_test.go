//go:build integration

package clustertest_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/problem"
)

const plainTask = `{"action":"pack","target":"box"}`

// sendOnce sends a request without retries, and returns an error unless it succeeds.
func sendOnce(ctx context.Context, client *http.Client, method, url, body string, header ...string) error {
	req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Accept", "application/json, text/event-stream")
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode >= http.StatusMultipleChoices {
		err = fmt.Errorf("status %d: %s", resp.StatusCode, text)
	}
	return err
}

func timeStop(n *nodetest.Node) time.Duration {
	began := time.Now()
	n.Stop()
	return time.Since(began)
}

func TestPlannedStopFinishesAcceptedRequests(t *testing.T) {
	const latency = 20 * time.Millisecond
	cases := map[string]func(*nodetest.Cluster) (entry, stopped *nodetest.Node){
		"follower":  func(c *nodetest.Cluster) (_, _ *nodetest.Node) { return c.Follower(1), c.Follower(1) },
		"leader":    func(c *nodetest.Cluster) (_, _ *nodetest.Node) { return c.Leader(1), c.Leader(1) },
		"forwarded": func(c *nodetest.Cluster) (_, _ *nodetest.Node) { return c.Follower(1), c.Leader(1) },
	}
	for name, choose := range cases {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Latency: latency}, func(t *testing.T, c *nodetest.Cluster) {
				entry, stopped := choose(c)
				var requests sync.WaitGroup
				for i := range 20 {
					requests.Go(func() {
						if err := sendOnce(t.Context(), c.HTTP(""), "POST", entry.URL+"/v1/tasks", plainTask); err != nil {
							t.Errorf("request %d: %v, want success", i, err)
						}
					})
					c.Advance(latency / 4)
				}
				c.Advance(3 * latency) // the last connection is accepted, and its write is not committed yet
				stopped.Stop()
				requests.Wait()
			})
		})
	}
}

func TestPlannedStopSendsAnInterruptedOperationToTheNextLeader(t *testing.T) {
	const unusedMethod = 255
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		leader, entry := c.Leader(1), c.Follower(1).Router()
		stopping, entered := leader.Router(), make(chan struct{})
		succeed := func(context.Context, struct{}) (bool, error) { return true, nil }
		for _, n := range c.Running(leader) {
			route.Handle(n.Router(), unusedMethod, succeed)
		}
		route.Handle(stopping, unusedMethod, func(context.Context, struct{}) (bool, error) {
			close(entered)
			<-stopping.Ctx.Done()
			return false, problem.UnknownOutcome("the command")
		})
		result := make(chan error)
		go func() {
			result <- nodetest.Err(route.OnLeader(t.Context(), entry, 1, unusedMethod, struct{}{}, succeed))
		}()
		<-entered
		leader.Stop()
		if err := <-result; err != nil {
			t.Errorf("the operation returned %v, want the next leader's result", err)
		}
	})
}

func TestPlannedStopDoesNotWaitForPollsAndStreams(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		c.Register("idle", "other:work")
		full := nodetest.Manifest("full", 1, "lift:box")
		c.ExpectCode("", nodetest.Err(c.Admin.Register(t.Context(), full)))
		c.Submit(api.TaskSpec{Action: "lift", Target: "box"})
		c.Lease("full")
		id := c.Submit(api.TaskSpec{Action: "pack", Target: "box"})
		var open sync.WaitGroup
		for _, r := range [][3]string{
			{"GET", "/v1/tasks/" + id + "?wait=30s"},
			{"GET", "/v1/tasks/" + id + "/stream"},
			{"GET", "/v1/events"},
			{"GET", "/ui/events"},
			{"POST", "/v1/leases", `{"agent_id":"idle","wait_seconds":30}`},
			{"POST", "/v1/leases", `{"agent_id":"full","wait_seconds":30}`},
			{"POST", "/v1/agents/idle/session", `{}`},
			{"POST", "/mcp", `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"await_task","arguments":{"task_id":"` + id + `"}}}`},
			{"POST", "/a2a", `{"jsonrpc":"2.0","id":1,"method":"SubscribeToTask","params":{"id":"` + id + `"}}`},
		} {
			open.Go(func() {
				err := sendOnce(t.Context(), c.HTTP(""), r[0], n.URL+r[1], r[2])
				if n.Up() {
					t.Errorf("%s %s ended before the stop: %v", r[0], r[1], err)
				}
			})
		}
		c.Advance(time.Second)
		if took := timeStop(n); took > time.Second {
			t.Errorf("the stop took %v, want at most 1s", took)
		}
		open.Wait()
	})
}

func TestPlannedStopWithoutQuorumIsBounded(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Leader(1)
		for _, other := range c.Running(n) {
			other.Kill()
		}
		result := make(chan error)
		go func() { result <- sendOnce(t.Context(), c.HTTP(""), "POST", n.URL+"/v1/tasks", plainTask) }()
		c.Advance(100 * time.Millisecond)
		if took := timeStop(n); took < 3*time.Second || took > 5*time.Second {
			t.Errorf("the stop took %v, want 3s to 5s", took)
		}
		if err := <-result; err == nil {
			t.Error("the submission succeeded without a quorum, want an error")
		}
	})
}

// The balancer needs three failed checks, two seconds apart, as HAProxy does by default.
func TestPlannedStopServesUntilTheBalancerNotices(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		n, client := c.Nodes[0], c.HTTP("")
		var failedChecks atomic.Int32
		var balancer sync.WaitGroup
		balancer.Go(func() {
			for failedChecks.Load() < 3 {
				c.Advance(2 * time.Second)
				if sendOnce(t.Context(), client, "GET", n.URL+"/readyz", "") != nil {
					failedChecks.Add(1)
				}
			}
		})
		balancer.Go(func() {
			for ; failedChecks.Load() < 3; c.Advance(130 * time.Millisecond) {
				if err := sendOnce(t.Context(), client, "POST", n.URL+"/v1/tasks", plainTask, "X-Forwarded-For", "192.0.2.1"); err != nil {
					t.Errorf("a request after %d failed checks: %v, want success", failedChecks.Load(), err)
					return
				}
			}
		})
		c.Advance(2100 * time.Millisecond)
		if took := timeStop(n); took > 8*time.Second {
			t.Errorf("the stop took %v, want at most 8s", took)
		}
		balancer.Wait()
	})
}

func TestPlannedStopOfASingleNodeDoesNotWaitForItsProxy(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		n, client := c.Nodes[0], c.HTTP("")
		c.ExpectCode("", sendOnce(t.Context(), client, "GET", n.URL+"/readyz", ""))
		c.ExpectCode("", sendOnce(t.Context(), client, "POST", n.URL+"/v1/tasks", plainTask, "X-Forwarded-For", "192.0.2.1"))
		if took := timeStop(n); took > time.Second {
			t.Errorf("the stop took %v, want at most 1s", took)
		}
	})
}
