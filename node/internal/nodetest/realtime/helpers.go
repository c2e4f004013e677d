package realtime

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

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// ClientOf returns a client of the given nodes.
func ClientOf(t *testing.T, nodes ...*node.Node) *client.Client {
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

func Manifest(id string, max int, caps ...string) api.Manifest {
	m := api.Manifest{AgentID: id, MaxTasks: max}
	for _, s := range caps {
		a, t, _ := api.SplitCapability(s)
		m.Capabilities = append(m.Capabilities, api.Capability{Action: a, Target: t})
	}
	return m
}

// StartWorker runs an agent until the test ends or stop is called.
func StartWorker(t *testing.T, c *client.Client, cfg client.WorkConfig) (stop func() error) {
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

// AwaitAPIAddrs waits until every node knows the API addresses of all nodes.
func (c *Cluster) AwaitAPIAddrs() {
	c.T.Helper()
	c.Eventually("all addresses known", func() error {
		for _, n := range c.Nodes {
			if addrs := CoreOf(n).APIAddrs(); len(addrs) != len(c.Nodes) {
				return fmt.Errorf("%s knows %v", n.NodeID(), addrs)
			}
		}
		return nil
	})
}

// WatchSubmits subscribes to the cluster's events. await waits for a task's submit event.
func WatchSubmits(ctx context.Context, t *testing.T, c *client.Client) (await func(id string)) {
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

func WithAuto(cfg *node.Config) { cfg.AutoApprove = []string{"deploy:*"} }

func Action(agent, key string) api.ActionRequest {
	return api.ActionRequest{AgentID: agent, TaskSpec: api.TaskSpec{Action: "deploy", Target: "web", Guarantee: "atp-3", IdempotencyKey: key,
		Verify: json.RawMessage(`{"action":"check"}`), LeaseSeconds: 300}}
}

func (c *Cluster) Declare(n *node.Node, a api.ActionRequest) api.ActionVerdict {
	c.T.Helper()
	vs, err := declareAll(c.T.Context(), n, []api.ActionRequest{a})
	if err != nil {
		c.T.Fatal(err)
	}
	return vs[0]
}

// declareAll declares actions and retries while any outcome is unknown.
func declareAll(ctx context.Context, n *node.Node, list []api.ActionRequest) (vs []api.ActionVerdict, err error) {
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

func (c *Cluster) Want(v api.ActionVerdict, decision string) api.ActionVerdict {
	c.T.Helper()
	if v.Decision != decision {
		c.T.Fatalf("decision %s (%v), want %s", v.Decision, v.Error, decision)
	}
	return v
}

// AwaitState waits until a task is in a state.
func (c *Cluster) AwaitState(id, state string) (t api.Task) {
	c.T.Helper()
	c.Eventually(id+" "+state, func() (err error) {
		if t, err = c.Nodes[0].Task(c.T.Context(), id, 0); err == nil && t.State != state {
			err = errors.New("is " + t.State)
		}
		return err
	})
	return t
}

// CompleteWith completes a task with a result and returns the verdict.
func (c *Cluster) CompleteWith(n *node.Node, agent string, l api.Lease, result string) (v api.SettleVerdict) {
	c.T.Helper()
	err := retryUnknown(func() error {
		vs, err := n.Settle(c.T.Context(), agent, []api.Settlement{{TaskID: l.TaskID, Epoch: l.Epoch, Verdict: "complete", Result: json.RawMessage(result)}})
		if err != nil {
			return err
		}
		if v = vs[0]; v.Error != nil {
			return v.Error
		}
		return nil
	})
	if err != nil {
		c.T.Fatal(err)
	}
	return v
}

func (c *Cluster) Drop(n *node.Node) {
	c.T.Helper()
	c.Nodes = slices.DeleteFunc(c.Nodes, func(x *node.Node) bool { return x == n })
	if err := n.Close(); err != nil {
		c.T.Error(err)
	}
}

// Scrape returns a node's metrics.
func Scrape(t *testing.T, n *node.Node) string {
	t.Helper()
	w := httptest.NewRecorder()
	n.Metrics().ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	if w.Code != 200 {
		t.Errorf("metrics: %d", w.Code)
	}
	return w.Body.String()
}
