package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// clientOf returns a client of the given nodes.
func clientOf(t *testing.T, nodes ...*Node) *client.Client {
	t.Helper()
	var urls []string
	for _, n := range nodes {
		urls = append(urls, "http://"+n.APIAddr())
	}
	c, err := client.New(client.Config{URLs: urls, Actor: "test"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func manifest(id string, max int, caps ...string) api.Manifest {
	m := api.Manifest{AgentID: id, MaxTasks: max}
	for _, s := range caps {
		a, t, _ := api.SplitCapability(s)
		m.Capabilities = append(m.Capabilities, api.Capability{Action: a, Target: t})
	}
	return m
}

// startWorker runs an agent until the test ends or stop is called.
func startWorker(t *testing.T, c *client.Client, cfg client.WorkConfig) (stop func() error) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	ended := make(chan error, 1)
	go func() { ended <- c.WorkWith(ctx, cfg) }()
	var once sync.Once
	var err error
	stop = func() error {
		once.Do(func() {
			cancel()
			select {
			case err = <-ended:
			case <-time.After(3 * time.Minute):
				err = errors.New("the worker does not end")
			}
		})
		return err
	}
	t.Cleanup(func() { _ = stop() })
	return stop
}

// awaitAPIAddrs waits until every node knows the API addresses of all nodes.
func (c *testCluster) awaitAPIAddrs() {
	c.t.Helper()
	c.eventually("all addresses known", func() error {
		for _, n := range c.nodes {
			if addrs := n.core.Load().APIAddrs(); len(addrs) != len(c.nodes) {
				return fmt.Errorf("%s knows %v", n.NodeID(), addrs)
			}
		}
		return nil
	})
}

// watchSubmits subscribes to the cluster's events. await waits for a task's submit event.
func watchSubmits(ctx context.Context, t *testing.T, c *client.Client) (await func(id string)) {
	seen, ended := make(chan string, 64), make(chan error, 1)
	go func() {
		ended <- c.Events(ctx, "start", func(ev api.Event) error {
			if ev.Record.Verb == "submit" {
				seen <- ev.Record.TaskID
			}
			return nil
		})
	}()
	return func(id string) {
		t.Helper()
		for {
			select {
			case got := <-seen:
				if got == id {
					return
				}
			case err := <-ended:
				t.Fatalf("events ended, without %s: %v", id, err)
			}
		}
	}
}

func withAuto(cfg *Config) { cfg.AutoApprove = []string{"deploy:*"} }

func action(agent, key string) api.ActionRequest {
	return api.ActionRequest{AgentID: agent, TaskSpec: api.TaskSpec{Action: "deploy", Target: "web", Guarantee: "atp-3", IdempotencyKey: key,
		Verify: json.RawMessage(`{"action":"check"}`), LeaseSeconds: 300}}
}

func (c *testCluster) declare(n *Node, a api.ActionRequest) api.ActionVerdict {
	c.t.Helper()
	vs, err := declareAll(c.t.Context(), n, []api.ActionRequest{a})
	if err != nil {
		c.t.Fatal(err)
	}
	return vs[0]
}

// declareAll declares actions and retries while any outcome is unknown.
func declareAll(ctx context.Context, n *Node, list []api.ActionRequest) (vs []api.ActionVerdict, err error) {
	_ = retryUnknown(func() error {
		vs, err = n.Declare(ctx, list, "test")
		for _, v := range vs {
			if v.Error != nil && v.Error.Code == "outcome_unknown" {
				return v.Error
			}
		}
		return err
	})
	return vs, err
}

func (c *testCluster) want(v api.ActionVerdict, decision string) api.ActionVerdict {
	c.t.Helper()
	if v.Decision != decision {
		c.t.Fatalf("decision %s (%v), want %s", v.Decision, v.Error, decision)
	}
	return v
}

// awaitState waits until a task is in a state.
func (c *testCluster) awaitState(id, state string) (t api.Task) {
	c.t.Helper()
	c.eventually(id+" "+state, func() (err error) {
		if t, err = c.nodes[0].Task(c.t.Context(), id, 0); err == nil && t.State != state {
			err = errors.New("is " + t.State)
		}
		return err
	})
	return t
}

// completeWith completes a task with a result and returns the verdict.
func (c *testCluster) completeWith(n *Node, agent string, l api.Lease, result string) (v api.SettleVerdict) {
	c.t.Helper()
	err := retryUnknown(func() error {
		vs, err := n.Settle(c.t.Context(), agent, []api.Settlement{{TaskID: l.TaskID, Epoch: l.Epoch, Verdict: "complete", Result: json.RawMessage(result)}})
		if err != nil {
			return err
		}
		if v = vs[0]; v.Error != nil {
			return v.Error
		}
		return nil
	})
	if err != nil {
		c.t.Fatal(err)
	}
	return v
}

func (c *testCluster) drop(n *Node) {
	c.t.Helper()
	c.nodes = slices.DeleteFunc(c.nodes, func(x *Node) bool { return x == n })
	if err := n.Close(); err != nil {
		c.t.Error(err)
	}
}

// scrape returns a node's metrics.
func scrape(t *testing.T, n *Node) string {
	t.Helper()
	w := httptest.NewRecorder()
	n.Metrics().ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	if w.Code != 200 {
		t.Errorf("metrics: %d", w.Code)
	}
	return w.Body.String()
}
