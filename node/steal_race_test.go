package node

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/lease"
)

// Every task completes once despite concurrent steals, departing agents, leader changes and cut
// links. A new leader reassigns the tasks of nodes that report late, so the test requires a single
// start only if no leader changed.
func TestStealExactlyOnce(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, nil)
	const tasks = 400
	terms := c.terms()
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
		return working(t, clientOf(t, c.nodes[i], c.nodes[(i+1)%3], c.nodes[(i+2)%3]),
			client.WorkConfig{Manifest: manifest(name, 0, "do:it"), Handler: handler, Concurrency: concurrency, Credit: credit})
	}
	for i := range 2 {
		work(i, fmt.Sprint("hoarder-", i), 1, tasks/2)
	}
	ids := c.submitMany(c.nodes[2], tasks, api.TaskSpec{Action: "do", Target: "it", LeaseSeconds: 30})
	trouble, stop := context.WithCancel(t.Context())
	var wait sync.WaitGroup
	wait.Go(func() { c.trouble(trouble) })
	for i := range 3 {
		work(i, fmt.Sprint("thief-", i), 8, 16)
	}
	leaves := work(2, "leaves", 2, 8)
	time.Sleep(time.Second) // lets it lease tasks, which it returns unstarted
	if err := leaves(); err != nil {
		t.Error(err)
	}
	ended := func() error {
		v, err := c.nodes[0].Cluster(t.Context())
		if err == nil && v.Tasks["completed"] < tasks {
			err = fmt.Errorf("%v", v.Tasks)
		}
		return err
	}
	for deadline := time.Now().Add(90 * time.Second); ended() != nil && time.Now().Before(deadline); {
		time.Sleep(50 * time.Millisecond) // polling: there is no event to wait for
	}
	stop()
	wait.Wait()
	c.eventually("all are completed", ended) // checked again, because a node counts from replicas that may lag
	for _, id := range ids {
		task, err := c.nodes[0].Task(t.Context(), id, 60*time.Second)
		mu.Lock()
		n := begun[id]
		mu.Unlock()
		if err != nil || task.State != "completed" || n == 0 || (n > 1 || task.Attempts != 1) && c.terms() == terms {
			t.Errorf("%s %s, attempts %d, begun %d times: %v", id, task.State, task.Attempts, n, err)
		}
	}
	c.equalLedgers()
}

// terms returns the sum of the shards' raft terms, which changes with any election.
func (c *testCluster) terms() (sum uint64) {
	n := c.nodes[0].core.Load()
	for shard := range n.Shards {
		if st, ok := n.Store.ShardStatus(shard); ok {
			sum += st.Term
		}
	}
	return sum
}

// submitMany submits count tasks with idempotency keys, in batches.
func (c *testCluster) submitMany(n *Node, count int, spec api.TaskSpec) (ids []string) {
	c.t.Helper()
	for i := 0; i < count; i += 100 {
		specs := make([]api.TaskSpec, min(100, count-i))
		for k := range specs {
			specs[k] = spec
			specs[k].IdempotencyKey = fmt.Sprint("many-", i+k)
		}
		var batch []string
		err := decided(func() error { // the keys make retries safe
			vs, err := n.Submit(c.t.Context(), specs, "test")
			batch = batch[:0]
			for _, v := range vs {
				if v.Error != nil {
					return v.Error
				}
				batch = append(batch, v.TaskID)
			}
			return err
		})
		if err != nil {
			c.t.Fatal(err)
		}
		ids = append(ids, batch...)
	}
	return ids
}

// trouble moves leaders and cuts links until ctx ends.
func (c *testCluster) trouble(ctx context.Context) {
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
		a, b := c.nodes[i].core.Load(), c.nodes[(i+1+rand.IntN(2))%3].core.Load()
		if turn%2 == 0 {
			for shard := range a.Shards {
				if st, ok := a.Store.ShardStatus(shard); ok && st.Leader == a.ID.RaftID && shard != spec.ControlShard {
					_ = a.Store.TransferLeader(ctx, shard, b.ID.RaftID) // leadership may already be changing
					break
				}
			}
			continue
		}
		ref := func(x *core) lease.NodeRef {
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
