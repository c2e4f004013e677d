//go:build integration

package clustertest_test

import (
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func runProxied(t *testing.T, test func(t *testing.T, c *nodetest.Cluster, closeSession func())) {
	nodetest.Run(t, nodetest.Options{Latency: time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
		c.Register("w", "build:go")
		test(t, c, openProxiedSession(c, c.Nodes[0]))
	})
}

func reportDrain(c *nodetest.Cluster) {
	status, body := c.Post("/v1/agents/heartbeats", `{"heartbeats":[],"keepalive":{"agent_id":"w","draining":true}}`)
	if status != 200 {
		c.T().Fatalf("keepalive: %d %s, want status 200", status, body)
	}
}

func TestProxyOutageKeepsTheLease(t *testing.T) {
	for name, draining := range map[string]bool{"working": false, "draining": true} {
		t.Run(name, func(t *testing.T) {
			runProxied(t, func(t *testing.T, c *nodetest.Cluster, closeSession func()) {
				id := c.Submit(build(2 * time.Minute))
				held := c.Nodes[1].MustLease("w")
				if draining {
					reportDrain(c)
				}
				closeSession()
				c.Advance(110 * time.Second)
				if task := c.Task(id); task.State != "assigned" {
					t.Fatalf("within its lease, the task is %s (%s), want assigned", task.State, task.LastError)
				}
				c.Nodes[2].MustComplete("w", held, `"done"`)
			})
		})
	}
}

func TestProxiedWorkerThatHasDrainedIsOffline(t *testing.T) {
	runProxied(t, func(t *testing.T, c *nodetest.Cluster, closeSession func()) {
		reportDrain(c)
		closeSession()
		c.Advance(3 * time.Second)
		if agent, err := c.Nodes[1].Agent(t.Context(), "w"); err != nil || agent.State != api.AgentOffline {
			t.Errorf("the agent is %s (error %v), want offline", agent.State, err)
		}
	})
}

func TestProxiedWorkerThatRestartsFreesItsTasks(t *testing.T) {
	runProxied(t, func(t *testing.T, c *nodetest.Cluster, closeSession func()) {
		spec := build(time.Hour)
		spec.Guarantee = "best_effort"
		id := c.Submit(spec)
		c.Nodes[0].MustLease("w")
		closeSession()
		c.Advance(5 * time.Second)
		openSession(c, c.Nodes[1], "w", "", "build:go")
		c.Advance(3 * time.Second)
		expectAttempts(c, id, "failed", 1)
	})
}

func TestPoisonTaskBehindAProxyIsIsolated(t *testing.T) {
	runProxied(t, func(t *testing.T, c *nodetest.Cluster, closeSession func()) {
		defer func() { closeSession() }()
		ids := c.Nodes[0].MustSubmitMany(4, build(20*time.Second))
		poison := ids[0]
		open := func(id string) bool { return c.Task(id).CompletedAt == nil }
		for end := time.Now().Add(15 * time.Minute); slices.ContainsFunc(ids, open) && time.Now().Before(end); {
			got, err := c.Nodes[0].Lease(t.Context(), api.LeaseRequest{AgentID: "w", Max: len(ids), WaitSeconds: 5})
			c.ExpectCode("", err)
			if slices.ContainsFunc(got.Tasks, func(l api.Lease) bool { return l.TaskID == poison }) {
				closeSession()
				c.Advance(time.Minute) // the leases expire, and their retries become due
				closeSession = openProxiedSession(c, c.Nodes[0])
				continue
			}
			for _, l := range got.Tasks {
				c.Nodes[0].MustComplete("w", l, `"done"`)
			}
		}
		if task := c.Task(poison); task.State != "failed" {
			t.Errorf("the poison task is %s, want failed", task.State)
		}
		for _, id := range ids[1:] {
			if task := c.Task(id); task.State != "completed" {
				t.Errorf("a task beside it is %s (%s), want completed", task.State, task.LastError)
			}
		}
	})
}
