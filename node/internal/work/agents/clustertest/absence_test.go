//go:build integration

package clustertest_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestLastContactSurvivesARestart(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		for _, id := range []string{"idle", "holder", "returned"} {
			c.Register(id, "x:"+id)
		}
		c.Submit(api.TaskSpec{Action: "x", Target: "holder", LeaseSeconds: 3600})
		c.Lease("holder")
		contact := time.Now()
		c.Advance(2 * time.Minute)
		c.Submit(api.TaskSpec{Action: "x", Target: "returned"})
		c.Lease("returned")
		c.Advance(5 * time.Second)
		for restart := range 2 {
			for _, n := range c.Nodes {
				n.Stop()
			}
			for _, n := range c.Nodes {
				n.Restart()
			}
			c.AwaitReady()
			c.Advance(5 * time.Second)
			for _, id := range []string{"idle", "holder"} {
				a, err := c.Admin.Agent(t.Context(), id)
				if err != nil || a.LastHeartbeat == nil || a.LastHeartbeat.Sub(contact).Abs() > 2*time.Second {
					t.Errorf("restart %d: %s was last seen at %v (%v), want %v", restart, id, a.LastHeartbeat, err, contact)
				}
			}
			if a, err := c.Admin.Agent(t.Context(), "returned"); err != nil || a.LastHeartbeat != nil {
				t.Errorf("restart %d: a recent contact is shown as %v (%v), want none", restart, a.LastHeartbeat, err)
			}
		}
	})
}

func TestReplacedWorkerDisappears(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		start := func(cfg durable.RunConfig) *nodetest.Host {
			host := c.NewHost()
			app := newApp(c, processClient(t.Context(), c, host))
			durable.Task(app, "x:y", func(ctx context.Context, _ any) (any, error) {
				<-ctx.Done()
				return nil, ctx.Err()
			})
			c.Go(func(ctx context.Context) { _ = app.Run(ctx, cfg) })
			c.Advance(2 * time.Second)
			return host
		}
		expect := func(when string, after time.Duration, want int) {
			t.Helper()
			c.Advance(after)
			if page, err := c.Admin.Agents(t.Context(), api.AgentFilter{}); err != nil || page.Count != want {
				t.Fatalf("%s: %d agents (%v), want %d", when, page.Count, err, want)
			}
		}
		start(durable.RunConfig{AgentID: "fixed"}).Crash()
		start(durable.RunConfig{}).Crash()
		expect("soon after the crashes", 50*time.Second, 2)
		expect("without a replacement", 5*time.Minute, 2)

		for id, target := range map[string]string{"replaced": "y", "cut-off": "z"} {
			m := c.Manifest(id, "x:"+target)
			m.Metadata = []byte(`{"generated_id":true}`)
			if _, err := c.Admin.Register(t.Context(), m); err != nil {
				t.Fatal(err)
			}
		}
		c.Submit(api.TaskSpec{Action: "x", Target: "y", LeaseSeconds: 240})
		c.Lease("replaced")
		start(durable.RunConfig{})
		expect("the disconnected worker is replaced", 10*time.Second, 4)
		expect("while the silent worker's lease lasts", 230*time.Second, 4)
		expect("after its lease; the other silent worker has no replacement", 3*time.Minute, 3)
		if _, err := c.Admin.Agent(t.Context(), "cut-off"); err != nil {
			t.Error(err)
		}
	})
}

func TestWorkerOfAnotherPoolIsNoReplacement(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		manifest := func(id, fleet string) api.Manifest {
			m := c.Manifest(id, "x:y")
			m.FleetID = fleet
			m.Dedicated = true
			m.Metadata = []byte(`{"generated_id":true}`)
			return m
		}
		start := func(id, fleet string) {
			c.StartWorker(c.Admin, client.WorkConfig{Manifest: manifest(id, fleet), Handler: func(context.Context, *client.Task) (any, error) { return nil, nil }})
			c.Advance(5 * time.Minute)
		}
		_, err := c.Admin.Register(t.Context(), manifest("cut-off", "red"))
		c.ExpectCode("", err)
		start("stranger", "blue")
		c.ExpectCode("", nodetest.Err(c.Admin.Agent(t.Context(), "cut-off")))
		start("successor", "red")
		c.ExpectCode("agent_not_registered", nodetest.Err(c.Admin.Agent(t.Context(), "cut-off")))
	})
}

func TestSlowHeartbeatsAreNotLogged(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		const interval = 5 * time.Minute
		m := c.Manifest("sensor", "x:y")
		m.Heartbeat = interval.Seconds()
		_, err := c.Admin.Register(t.Context(), m)
		c.ExpectCode("", err)
		for range 3 {
			c.Advance(interval)
			c.Nodes[0].Router().Control.View(func(control *ledger.Control) {
				if a, _ := control.Agent("sensor"); a.ContactMillis != 0 {
					t.Error("the contact of a punctual agent is in the log")
				}
			})
			if status, body := c.Post("/v1/agents/heartbeats", `{"heartbeats":[{"agent_id":"sensor"}]}`); status != 200 {
				t.Fatalf("heartbeat: %d %s", status, body)
			}
		}
	})
}

func TestEmbeddedWorkerLogsItsDrain(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Submit(api.TaskSpec{Action: "x", Target: "y"})
		running, stop := context.WithCancel(t.Context())
		defer stop()
		err := c.Nodes[0].Work(running, c.Manifest("w", "x:y"), func(ctx context.Context, _ *client.Task) (any, error) {
			stop()
			<-ctx.Done()
			return nil, ctx.Err()
		})
		c.ExpectCode("", err)
		if log := c.Log(); !strings.Contains(log, "waiting up to 5 s") || !strings.Contains(log, "x:y "+id) {
			t.Errorf("the node's log does not name the task that the worker waits for:\n%s", log)
		}
	})
}
