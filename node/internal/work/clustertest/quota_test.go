//go:build integration

package clustertest_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

const exceeded = "quota_exceeded"

func putQuota(c *nodetest.Cluster, fleet string, q api.FleetQuota) {
	c.T().Helper()
	if _, err := c.Admin.PutFleet(c.T().Context(), api.Fleet{FleetID: fleet, Quota: q}); err != nil {
		c.T().Fatal(err)
	}
}

func usage(c *nodetest.Cluster, fleet string) api.FleetUsage {
	c.T().Helper()
	f, err := c.Admin.Fleet(c.T().Context(), fleet)
	if err != nil || f.Usage == nil {
		c.T().Fatal(f, err)
	}
	return *f.Usage
}

func task(fleet, key string) api.TaskSpec {
	return api.TaskSpec{FleetID: fleet, Action: "build", Target: "go", IdempotencyKey: key}
}

func keyed(fleet string, count int) (specs []api.TaskSpec) {
	for i := range count {
		specs = append(specs, task(fleet, fmt.Sprint("k", i)))
	}
	return specs
}

// expectQuota submits a batch and compares its verdicts with want, which has a letter for each: n for new, r for replayed
// and q for over quota.
func expectQuota(t *testing.T, n *nodetest.Node, want string, specs ...api.TaskSpec) []api.SubmitVerdict {
	t.Helper()
	verdicts, err := n.Submit(t.Context(), specs, "alice")
	got := ""
	for _, v := range verdicts {
		switch {
		case v.Error != nil && v.Error.Code == exceeded:
			got += "q"
		case v.Error != nil:
			got += v.Error.Code
		case v.Replayed:
			got += "r"
		default:
			got += "n"
		}
	}
	if err != nil || got != want {
		t.Fatalf("got %s, want %s: %v", got, want, err)
	}
	return verdicts
}

func TestWaitingTasks(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 3}, func(t *testing.T, c *nodetest.Cluster) {
		ctx, n := t.Context(), c.Follower(0)
		putQuota(c, "web", api.FleetQuota{MaxWaitingTasks: 3})
		first := expectQuota(t, n, "nnnqq", keyed("web", 5)...)
		expectQuota(t, n, "qnn", task("web", ""), task("pay", ""), task("", ""))
		for _, n := range c.Nodes {
			expectQuota(t, n, "r", task("web", "k1"))
		}
		other := task("web", "k1")
		other.Target = "rust"
		expectQuota(t, n, "idempotency_key_reused", other)

		commits := func() (sum uint64) {
			for shard := range uint32(4) {
				for _, s := range c.Leader(shard).Router().Store.Status() {
					if s.Shard == shard {
						sum += s.Commit
					}
				}
			}
			return sum
		}
		before := commits()
		resp, err := c.HTTP("").Post(c.URLs()[0]+"/v1/tasks", "application/json", strings.NewReader(`{"fleet_id":"web","action":"a","target":"b","idempotency_key":"new"}`))
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		var e api.Error
		if err := json.NewDecoder(resp.Body).Decode(&e); err != nil || resp.StatusCode != http.StatusTooManyRequests || resp.Header.Get("Retry-After") != "1" || e.Layer != 7 || e.Hint == "" {
			t.Errorf("%s %v: %+v, %v", resp.Status, resp.Header, e, err)
		}
		if after := commits(); after != before {
			t.Errorf("a rejection wrote %d log entries", after-before)
		}

		// A cancelled task frees its place, which repeats in the same batch do not take. Its retry needs a place again.
		if _, err := c.Admin.Cancel(ctx, first[0].TaskID, ""); err != nil {
			t.Fatal(err)
		}
		expectQuota(t, n, "rrrnq", keyed("web", 5)...)
		if _, err := c.Admin.Retry(ctx, first[0].TaskID); nodetest.Code(err) != exceeded {
			t.Errorf("retry: %v", err)
		}

		// An action that starts at once needs no place; one that waits does.
		n.ExpectDecision(api.ActionRequest{AgentID: "w", TaskSpec: task("web", "now")}, api.DecisionGo)
		later := api.ActionRequest{AgentID: "w", TaskSpec: task("web", "later")}
		later.After = []string{first[1].TaskID}
		if v := n.ExpectDecision(later, api.DecisionRefused); v.Error.Code != exceeded {
			t.Errorf("%+v", v)
		}

		c.RestartAll()
		if u := usage(c, "web"); u.WaitingTasks != 3 {
			t.Errorf("after a restart: %+v", u)
		}
		expectQuota(t, c.Nodes[0], "rq", task("web", "k1"), task("web", ""))
	})
}

func TestLeasedTasksAndHooksAreNotLimited(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		putQuota(c, "default", api.FleetQuota{MaxWaitingTasks: 1})
		undoable := task("", "")
		undoable.Reversible, undoable.Rollback = true, []byte(`{"action":"undo","target":"go"}`)
		id := expectQuota(t, n, "nq", undoable, task("", ""))[0].TaskID
		c.Register("builder", "build:go")
		c.Settle("builder", c.Lease("builder"), api.Settlement{Verdict: "complete"})
		expectQuota(t, n, "nq", task("", ""), task("", ""))
		c.Lease("builder")
		expectQuota(t, n, "nq", task("", ""), task("", ""))
		if status, body := n.Fetch("POST", "/v1/tasks/"+id+"/rollback", "", `{}`); status >= 300 {
			t.Fatal(status, body)
		}
		if u := usage(c, "default"); u.WaitingTasks != 2 {
			t.Errorf("with the rollback: %+v", u)
		}
	})
}

func TestDrainedQueueNeverRejects(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		putQuota(c, "default", api.FleetQuota{MaxWaitingTasks: 1})
		for range 50 {
			if _, err := c.Admin.Cancel(t.Context(), expectQuota(t, c.Nodes[0], "n", task("", ""))[0].TaskID, ""); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func TestWaitingBytesAndDefaultQuota(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		putQuota(c, "*", api.FleetQuota{MaxWaitingBytes: 2500})
		putQuota(c, "web", api.FleetQuota{})
		putQuota(c, "own", api.FleetQuota{MaxWaitingTasks: 10})
		for fleet, want := range map[string]string{"web": "nnqn", "undeclared": "nnqn", "own": "nnnn"} {
			big := task(fleet, "")
			big.Input = []byte(`"` + strings.Repeat("x", 1000) + `"`)
			expectQuota(t, n, want, big, big, big, task(fleet, ""))
		}
		if u := usage(c, "web"); u.WaitingTasks != 3 || u.WaitingBytes < 2000 || u.WaitingBytes > 2500 {
			t.Errorf("%+v", u)
		}
		huge := task("web", "")
		huge.Input = []byte(`"` + strings.Repeat("x", 3000) + `"`)
		if _, err := c.Admin.Submit(t.Context(), huge); nodetest.Code(err) != "payload_too_large" {
			t.Errorf("a task that can never fit: %v", err)
		}
	})
}

func TestSubmitRate(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		putQuota(c, "web", api.FleetQuota{SubmitsPerSecond: 2})
		expectQuota(t, c.Nodes[0], "n", task("web", "k0"))
		expectQuota(t, c.Nodes[1], "n", task("web", "k1"))
		e := expectQuota(t, c.Nodes[2], "rrq", keyed("web", 3)...)[2].Error
		if e.After < 400 || e.After > 501 {
			t.Errorf("retry after %d ms", e.After)
		}
		c.Advance(time.Duration(e.After) * time.Millisecond)
		expectQuota(t, c.Nodes[2], "rrnq", keyed("web", 4)...)

		// The client submits a batch at the allowed rate, for longer than its retry timeout.
		began := time.Now()
		stream := c.Admin.Submitter()
		defer stream.Close()
		verdicts, err := stream.Submit(t.Context(), keyed("web", 203)[3:])
		for _, v := range verdicts {
			if v.Error != nil {
				t.Fatal(v.Error)
			}
		}
		if took := time.Since(began); err != nil || took < 99*time.Second || took > 110*time.Second {
			t.Errorf("200 tasks took %v: %v", took, err)
		}
	})
}

// flood submits batches through the given nodes concurrently, and returns the number of accepted tasks.
func flood(ctx context.Context, nodes []*nodetest.Node, spec api.TaskSpec, during func()) int64 {
	var accepted atomic.Int64
	var wg sync.WaitGroup
	for _, n := range nodes {
		for range floodClients {
			wg.Go(func() {
				for range 40 {
					verdicts, _ := n.Submit(ctx, []api.TaskSpec{spec, spec, spec}, "alice")
					for _, v := range verdicts {
						if v.Error == nil {
							accepted.Add(1)
						}
					}
					time.Sleep(time.Millisecond) // paces the flood in virtual time, so that it overlaps the fault that during injects
				}
			})
		}
	}
	during()
	wg.Wait()
	return accepted.Load()
}

const floodClients = 4 // per node

func TestConcurrentFloodStaysWithinTheQuota(t *testing.T) {
	for _, guarantee := range []string{"at_least_once", "best_effort"} {
		t.Run(guarantee, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Shards: 3, Latency: time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
				putQuota(c, "web", api.FleetQuota{MaxWaitingTasks: 100})
				spec := task("web", "")
				spec.Guarantee = guarantee
				accepted := flood(t.Context(), c.Nodes, spec, func() { expectQuota(t, c.Nodes[0], "n", task("pay", "")) })
				c.Advance(2 * time.Second) // until then, a best_effort task may count twice
				accepted += flood(t.Context(), c.Nodes[:1], task("web", ""), func() {})
				if u := usage(c, "web"); accepted != 100 || u.WaitingTasks != 100 {
					t.Errorf("%d accepted, %+v", accepted, u)
				}
			})
		})
	}
}

func TestFailoverExceedsTheQuotaByTheTasksInFlightAtMost(t *testing.T) {
	for name, fault := range map[string]func(*nodetest.Cluster, *nodetest.Node){
		"kill":      func(_ *nodetest.Cluster, n *nodetest.Node) { n.Kill() },
		"partition": func(c *nodetest.Cluster, n *nodetest.Node) { c.Partition(n) },
		"transfer":  func(c *nodetest.Cluster, n *nodetest.Node) { c.TransferLeader(0, c.Running(n)[0]) },
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Shards: 3, Latency: time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
				const quota, inFlight = 200, 2 * floodClients * 3
				putQuota(c, "web", api.FleetQuota{MaxWaitingTasks: quota})
				arbiter := c.Leader(0)
				others := c.Running(arbiter)
				flood(t.Context(), others, task("web", ""), func() {
					c.Advance(30 * time.Millisecond)
					fault(c, arbiter)
				})
				c.Heal()
				if u := usage(c, "web"); u.WaitingTasks < quota-inFlight || u.WaitingTasks > quota+inFlight {
					t.Errorf("%+v", u)
				}
			})
		})
	}
}
