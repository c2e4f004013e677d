//go:build integration

package clustertest_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// When hundreds of leases are revoked at once, the session receives every event, however late it
// reads.
func TestEveryRevocationIsDelivered(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		w := openSession(c, n, "w", "")
		const count = 600
		ids := n.MustSubmitMany(count, api.TaskSpec{Action: "do", Target: "it", Guarantee: "at_least_once", LeaseSeconds: 60})
		held := map[string]uint64{}
		for len(held) < count {
			got, err := w.Take(t.Context(), count-len(held))
			if err != nil {
				t.Fatal(err)
			}
			for _, l := range got {
				held[l.TaskID] = l.Epoch
			}
		}
		var jobs sync.WaitGroup
		for k := range 8 {
			jobs.Go(func() {
				for i := k; i < count; i += 8 {
					if _, err := n.Cancel(t.Context(), ids[i], "test", ""); err != nil {
						t.Error(err)
					}
				}
			})
		}
		jobs.Wait()
		c.Eventually("all revocation events", func() error {
			list, err := w.Events(100)
			if err != nil || len(list) > 100 {
				t.Fatalf("%d events, %v", len(list), err)
			}
			for _, e := range list {
				if e.Type != "revoked" || held[e.TaskID] != e.Epoch || e.Reason != "cancelled" {
					t.Errorf("%+v", e)
				}
				delete(held, e.TaskID)
			}
			if len(held) > 0 {
				return fmt.Errorf("%d of %d events are missing", len(held), count)
			}
			return nil
		})
	})
}

// Deregistering a working agent stops its worker, reassigns its task and invalidates its epoch.
func TestRevokedAgent(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		began, told := make(chan *client.Task, 1), make(chan error, 1)
		ended := make(chan error, 1)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		cl := c.ClientOf(c.Nodes...)
		go func() {
			ended <- cl.WorkWith(ctx, client.WorkConfig{Manifest: nodetest.Manifest("revoked", 1, "do:it"), Drain: time.Second, Handler: func(ctx context.Context, task *client.Task) (any, error) {
				began <- task
				<-ctx.Done()
				told <- context.Cause(ctx)
				return "too late", nil
			}})
		}()
		id := n.MustSubmit(api.TaskSpec{Action: "do", Target: "it", LeaseSeconds: 600})
		first := <-began
		if err := c.Nodes[1].Deregister(t.Context(), "revoked"); err != nil {
			t.Fatal(err)
		}
		within := time.After(3 * time.Minute)
		select {
		case <-told:
		case <-within:
			t.Fatal("the handler was not canceled")
		}
		other := openSession(c, n, "other", "")
		h := takeOne(c, other)
		if h.TaskID != id || h.Epoch <= first.Epoch {
			t.Errorf("another agent got %+v, the first had epoch %d", h, first.Epoch)
		}
		select {
		case err := <-ended:
			var e *api.Error
			if !errors.As(err, &e) || e.Code != "agent_not_registered" || e.Layer != 3 || e.Retry != api.RetryNo {
				t.Errorf("work ended with %v", err)
			}
		case <-within:
			t.Fatal("the worker did not stop")
		}
		if vs, err := n.Settle(t.Context(), "revoked", []api.Settlement{{TaskID: id, Epoch: first.Epoch, Verdict: "complete"}}); err == nil && (len(vs) != 1 || vs[0].Error == nil || vs[0].Error.Code != "stale_lease") {
			t.Errorf("a revoked agent settled: %+v", vs)
		}
		if vs, err := other.Settle(t.Context(), []api.Settlement{{TaskID: id, Epoch: h.Epoch, Verdict: "complete"}}); err != nil || vs[0].Error != nil {
			t.Errorf("%+v, %v", vs, err)
		}
		if _, err := n.Agent(t.Context(), "revoked"); nodetest.Code(err) != "agent_not_registered" {
			t.Errorf("it is registered again: %v", err)
		}
		if err := n.Deregister(t.Context(), "other"); err != nil { // an idle agent
			t.Fatal(err)
		}
		select {
		case <-other.Over():
			if nodetest.Code(other.Why()) != "agent_not_registered" {
				t.Errorf("its session ended with %v", other.Why())
			}
		case <-time.After(3 * time.Minute):
			t.Error("the session of a deregistered agent stays open")
		}
	})
}
