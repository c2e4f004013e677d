//go:build integration

package clustertest_test

import (
	"context"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// roundRobin sends each lease call of the agent w to the next node.
type roundRobin struct {
	cluster *nodetest.Cluster
	calls   int
}

func (r *roundRobin) lease() []api.Lease {
	r.calls++
	return leaseThrough(r.cluster, r.cluster.Nodes[r.calls%len(r.cluster.Nodes)])
}

func (r *roundRobin) expectNoLease(when string) {
	r.cluster.T().Helper()
	for range 2 * len(r.cluster.Nodes) {
		if got := r.lease(); len(got) > 0 {
			r.cluster.T().Fatalf("%s: leased run:%s, want no task", when, got[0].Target)
		}
	}
}

func (r *roundRobin) expectLease(id string) api.Lease {
	r.cluster.T().Helper()
	got := r.lease()
	if len(got) != 1 || got[0].TaskID != id {
		r.cluster.T().Fatalf("leased %+v, want only %s", got, id)
	}
	return got[0]
}

func leaseThrough(c *nodetest.Cluster, n *nodetest.Node) []api.Lease {
	got, err := n.Lease(c.T().Context(), api.LeaseRequest{AgentID: "w", Max: 1, WaitSeconds: 1})
	if err != nil {
		c.T().Error(err)
	}
	return got.Tasks
}

// submitCrashed returns tasks whose next attempts run alone.
func submitCrashed(c *nodetest.Cluster, count int) (ids []string) {
	for i := range count {
		name := fmt.Sprint("suspect", i)
		c.Register(name, "run:"+name)
		ids = append(ids, c.Submit(api.TaskSpec{Action: "run", Target: name, LeaseSeconds: 20}))
	}
	for range 3 {
		for i := range count {
			c.Lease(fmt.Sprint("suspect", i))
		}
		c.Advance(30 * time.Second) // the leases expire
	}
	return ids
}

func TestRoundRobinKeepsIsolation(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 4, Latency: time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
		suspect := submitCrashed(c, 1)[0]
		c.Register("w", "run:good", "run:suspect0")
		proxy := roundRobin{cluster: c}
		urgent := c.Submit(api.TaskSpec{Action: "run", Target: "good", Priority: "critical"})
		c.Advance(time.Second)
		first := proxy.expectLease(urgent)
		proxy.expectNoLease("another task runs")
		later := c.Submit(api.TaskSpec{Action: "run", Target: "good"})
		proxy.expectNoLease("the agent drains")
		c.Settle("w", first, api.Settlement{Verdict: "complete"})
		alone := proxy.expectLease(suspect)
		c.Nodes[(proxy.calls+1)%len(c.Nodes)].Restart()
		c.AwaitReady()
		c.Advance(2 * time.Second)
		proxy.expectNoLease("a task runs alone")
		c.Settle("w", alone, api.Settlement{Verdict: "complete"})
		proxy.expectLease(later)
	})
}

func TestRoundRobinConcurrentCallsStartOneIsolatedTask(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 4, Latency: time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
		suspects := submitCrashed(c, 3)
		c.Register("w", "run:suspect0", "run:suspect1", "run:suspect2")
		for round := range suspects {
			results := make(chan []api.Lease)
			for _, n := range c.Nodes {
				c.Go(func(context.Context) { results <- leaseThrough(c, n) })
			}
			var got []api.Lease
			for range c.Nodes {
				got = append(got, <-results...)
			}
			if len(got) != 1 {
				t.Fatalf("round %d: %d tasks started, want 1", round, len(got))
			}
			c.Settle("w", got[0], api.Settlement{Verdict: "complete"})
		}
	})
}

func TestRoundRobinRevocationReachesTheSession(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.Register("w", "run:good")
		revoked := make(chan string, len(c.Nodes))
		c.Go(func(ctx context.Context) {
			_ = c.Nodes[0].Session(ctx, "w", nil, func(e api.SessionEvent) error { // ends with the test
				if e.Type == "revoked" {
					revoked <- e.TaskID + " " + e.Reason
				}
				return nil
			})
		})
		id := c.Submit(api.TaskSpec{Action: "run", Target: "good"})
		c.Nodes[1].MustLease("w")
		c.Advance(time.Second)
		c.Post("/v1/tasks/"+id+"/cancel", "{}")
		select {
		case got := <-revoked:
			if got != id+" cancelled" {
				t.Errorf("revoked %q, want %s cancelled", got, id)
			}
		case <-time.After(time.Second):
			t.Error("no event within a second, want the revocation")
		}
	})
}

// openProxiedSession opens a session of the agent w as a proxy does, and returns the function that closes it.
func openProxiedSession(c *nodetest.Cluster, n *nodetest.Node) (closeSession func()) {
	host := c.NewHost()
	request, err := http.NewRequestWithContext(c.T().Context(), http.MethodPost, n.URL+"/v1/agents/w/session", http.NoBody)
	if err != nil {
		c.T().Fatal(err)
	}
	request.Header.Set("X-Forwarded-Proto", "https")
	response, err := host.HTTP().Do(request)
	if err != nil || response.StatusCode != http.StatusOK {
		c.T().Fatalf("session: %v, %v; want status 200", response, err)
	}
	return func() {
		host.CloseConns()
		response.Body.Close()
	}
}

func TestRoundRobinSessionsKeepTheLease(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Latency: time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
		c.Register("w", "run:good")
		closeSession := openProxiedSession(c, c.Nodes[0])
		id := c.Submit(api.TaskSpec{Action: "run", Target: "good", LeaseSeconds: 120})
		held := c.Nodes[1].MustLease("w")
		for _, next := range []int{0, 1, 2, 2, 0} { // the proxy restarts
			closeSession()
			c.Advance(6 * time.Second)
			closeSession = openProxiedSession(c, c.Nodes[next])
			c.Advance(time.Second)
		}
		for _, next := range []int{1, 2, 0} { // the successor opens first
			closeSuccessor := openProxiedSession(c, c.Nodes[next])
			closeSession()
			closeSession = closeSuccessor
			c.Advance(12 * time.Second)
		}
		if _, err := c.Nodes[2].Renew(t.Context(), id, api.Claim{AgentID: "w", Epoch: held.Epoch}); err != nil {
			t.Errorf("renewal: %v, want the first lease to be valid", err)
		}
		closeSession()
		c.Advance(2 * time.Minute) // the close is silence, so the lease lasts its period
		c.AwaitState(id, "ready")
	})
}

func TestRoundRobinTokenRotationKeepsTheLease(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		c.Register("w", "run:good")
		worker, token := c.Nodes[0].ClientAs(api.NewToken{Name: "w", Roles: []string{api.RoleAgent}})
		ended := make(chan error, 1)
		c.Go(func(ctx context.Context) { ended <- worker.Session(ctx, "w", nil, func(api.SessionEvent) {}) })
		id := c.Submit(api.TaskSpec{Action: "run", Target: "good", LeaseSeconds: 600})
		held := c.Nodes[1].MustLease("w")
		c.Advance(3 * time.Second)
		c.ExpectCode("", c.Admin.RevokeToken(t.Context(), token.ID))
		<-ended
		c.Advance(20 * time.Second)
		c.ExpectCode("", nodetest.Err(c.Nodes[2].Renew(t.Context(), id, api.Claim{AgentID: "w", Epoch: held.Epoch})))
	})
}
