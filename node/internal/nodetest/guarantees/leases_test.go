package guarantees_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/spec"
)

// An expired lease is retried after the backoff, until the task fails. The old epoch is rejected
// and audited, and Retry issues a higher one.
func TestLeaseExpiry(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		c.Nodes[0].MustRegister("a", "x:y")
		one := 1
		id := c.Nodes[0].MustSubmit(api.TaskSpec{Action: "x", Target: "y", LeaseSeconds: 0.2, RetryPolicy: &api.RetryPolicy{MaxRetries: &one, InitialDelaySeconds: 0.1}})
		first := c.Nodes[0].MustLease("a")
		second := c.Nodes[1].MustLease("a")
		if second.TaskID != id || second.Epoch <= first.Epoch || second.Attempt != 2 {
			t.Fatalf("first %+v second %+v", first, second)
		}
		if v := c.Nodes[2].MustSettle("a", first, "complete"); v.Error == nil || v.Error.Code != "stale_lease" {
			t.Fatalf("stale completion: %+v", v)
		}
		x, err := c.Nodes[2].Task(t.Context(), id, 60*time.Second)
		if err != nil || x.State != "failed" || x.LastError != "lease_expired" || x.Attempts != 2 {
			t.Fatalf("%v %+v", err, x)
		}
		p, err := c.Nodes[1].Tasks(t.Context(), api.TaskFilter{States: []string{"failed"}})
		if err != nil || len(p.Tasks) != 1 || p.Tasks[0].TaskID != id {
			t.Fatalf("dead letters: %v %+v", err, p)
		}
		if _, err := c.Nodes[1].Retry(t.Context(), id, "test"); err != nil {
			t.Fatal(err)
		}
		if third := c.Nodes[2].MustLease("a"); third.Epoch <= second.Epoch || third.Attempt != 1 {
			t.Fatalf("third %+v", third)
		}
		c.Eventually("refusal recorded", func() error {
			r, err := c.Nodes[0].Audit(t.Context(), api.AuditFilter{TaskID: id, Verb: "refused", Shard: -1})
			if err != nil || len(r.Records) != 1 || r.Records[0].Code != "stale_lease" || r.Records[0].Epoch != first.Epoch {
				return fmt.Errorf("%w %+v", err, r.Records)
			}
			return nil
		})
	})
}

// An epoch of another task, or one that was never issued, is rejected and changes nothing.
func TestForeignEpoch(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		n.MustRegister("a", "x:y")
		n.MustSubmit(api.TaskSpec{Action: "x", Target: "y"})
		l := n.MustLease("a")
		other := n.MustSubmit(api.TaskSpec{Action: "x", Target: "never leased"})
		for _, epoch := range []uint64{1, l.Epoch, l.Epoch + 1, 1 << 52} {
			if v := n.MustSettle("a", api.Lease{TaskID: other, Epoch: epoch}, "complete"); v.Error == nil || v.Error.Code != "stale_lease" {
				t.Errorf("epoch %d: %+v", epoch, v)
			}
		}
		if x := n.MustTask(other); x.State != "ready" || x.Attempts != 0 {
			t.Errorf("changed: %+v", x)
		}
	})
}

// A leadership transfer neither ends leases nor delivers a task twice, because the new leader
// collects the leases before it grants any.
func TestLeaderChangeKeepsLeases(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		c.Nodes[0].MustRegister("a", "x:y")
		const tasks = 20
		held := map[string]api.Lease{}
		for range tasks {
			c.Nodes[0].MustSubmit(api.TaskSpec{Action: "x", Target: "y", LeaseSeconds: 600})
		}
		for range tasks {
			l := c.Nodes[0].MustLease("a")
			held[l.TaskID] = l
		}
		c.MoveLeaders(1, 2)
		if ls, err := c.Nodes[1].Lease(t.Context(), api.LeaseRequest{AgentID: "a", Max: tasks, WaitSeconds: 1}); err != nil || len(ls.Tasks) != 0 {
			t.Fatalf("%v: %d tasks were given a second time", err, len(ls.Tasks))
		}
		for _, l := range held {
			if v := c.Nodes[2].MustSettle("a", l, "complete"); v.Error != nil || v.Replayed {
				t.Fatalf("%+v", v)
			}
		}
	})
}

// Every task completes once despite concurrent steals, departing agents, leader changes and cut
// links. A new leader reassigns the tasks of nodes that report late, so the test requires a single
// start only if no leader changed.
func TestStealExactlyOnce(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		const tasks = 400
		terms := c.Terms()
		var mu sync.Mutex
		begun := map[string]int{}
		handler := func(ctx context.Context, task *client.Task) (any, error) {
			mu.Lock()
			begun[task.TaskID]++
			mu.Unlock()
			time.Sleep(time.Duration(rand.IntN(20)) * time.Millisecond) // simulated work
			return "done", nil
		}
		work := func(i int, name string, concurrency, credit int) (stop func() error) {
			return c.StartWorker(c.ClientOf(c.Nodes[i], c.Nodes[(i+1)%3], c.Nodes[(i+2)%3]),
				client.WorkConfig{Manifest: nodetest.Manifest(name, 0, "do:it"), Handler: handler, Concurrency: concurrency, Credit: credit})
		}
		for i := range 2 {
			work(i, fmt.Sprint("hoarder-", i), 1, tasks/2)
		}
		ids := c.Nodes[2].MustSubmitMany(tasks, api.TaskSpec{Action: "do", Target: "it", LeaseSeconds: 30})
		faults, stop := context.WithCancel(t.Context())
		var wait sync.WaitGroup
		wait.Go(func() { disruptCluster(faults, c) })
		for i := range 3 {
			work(i, fmt.Sprint("thief-", i), 8, 16)
		}
		leaves := work(2, "leaves", 2, 8)
		time.Sleep(time.Second) // lets it lease tasks, which it returns unstarted
		if err := leaves(); err != nil {
			t.Error(err)
		}
		ended := func() error {
			v, err := c.Nodes[0].Cluster(t.Context())
			if err == nil && v.Tasks["completed"] < tasks {
				err = fmt.Errorf("%v", v.Tasks)
			}
			return err
		}
		c.Eventually("all tasks to complete", ended)
		stop()
		wait.Wait()
		c.Eventually("all are completed", ended) // checked again, because a node counts from replicas that may lag
		for _, id := range ids {
			task, err := c.Nodes[0].Task(t.Context(), id, 60*time.Second)
			mu.Lock()
			n := begun[id]
			mu.Unlock()
			if err != nil || task.State != "completed" || n == 0 || (n > 1 || task.Attempts != 1) && c.Terms() == terms {
				t.Errorf("%s %s, attempts %d, begun %d times: %v", id, task.State, task.Attempts, n, err)
			}
		}
		c.VerifyLedgers()
	})
}

// disruptCluster moves leaders and cuts links until ctx ends.
func disruptCluster(ctx context.Context, c *nodetest.Cluster) {
	pause := func(d time.Duration) bool {
		select {
		case <-ctx.Done():
			return false
		case <-time.After(d):
			return true
		}
	}
	for turn := 0; pause(150 * time.Millisecond); turn++ {
		i := rand.IntN(3)
		a, b := c.Nodes[i].Router(), c.Nodes[(i+1+rand.IntN(2))%3].Router()
		if turn%2 == 0 {
			for shard := range a.Shards() {
				if st, ok := a.Store.ShardStatus(shard); ok && st.Leader == a.ID.RaftID && shard != spec.ControlShard {
					_ = a.Store.TransferLeader(ctx, shard, b.ID.RaftID) // leadership may already be changing
					break
				}
			}
			continue
		}
		ref := func(x *route.Router) lease.NodeRef {
			return lease.NodeRef{RaftID: x.ID.RaftID, NodeID: x.ID.NodeID, PeerAddr: x.Peers.Addr().String()}
		}
		ra, rb := ref(a), ref(b)
		a.Peers.RemovePeer(rb.RaftID)
		b.Peers.RemovePeer(ra.RaftID)
		pause(time.Duration(rand.IntN(150)) * time.Millisecond)
		a.Peers.SetPeer(rb.RaftID, rb.NodeID, rb.PeerAddr)
		b.Peers.SetPeer(ra.RaftID, ra.NodeID, ra.PeerAddr)
	}
}
