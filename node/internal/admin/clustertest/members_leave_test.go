//go:build integration

package clustertest_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/admin/members"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestRemovalStrandsNoEffect(t *testing.T) {
	options := nodetest.Options{Shards: 2, Latency: 5 * time.Millisecond, Config: func(c *node.Config) { c.AutoApprove = []string{"pay:*"} }}
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		ctx, added := t.Context(), c.AddNode()
		c.AwaitPlacement()
		leaving := c.Leader(0)
		if leaving == added {
			added = c.Running(leaving)[0]
		}
		c.StartWorker(c.ClientOf(leaving, added), client.WorkConfig{Manifest: nodetest.Manifest("stream", 1, "pay:bank"),
			Handler: func(context.Context, *client.Task) (any, error) { return nil, nil }})
		added.MustRegister("poll", "pay:card")
		poller := c.ClientOf(leaving, added)
		c.Go(func(ctx context.Context) {
			for ctx.Err() == nil { // a lost lease or result shows in the task's state
				got, _ := poller.Lease(ctx, api.LeaseRequest{AgentID: "poll", Max: 8, WaitSeconds: 20})
				for _, l := range got.Tasks {
					_, _ = poller.Settle(ctx, "poll", []api.Settlement{{TaskID: l.TaskID, Epoch: l.Epoch, Verdict: api.VerdictComplete}})
				}
			}
		})
		c.ExpectCode("", nodetest.Err(added.RemoveNode(ctx, leaving.ID, "ann")))
		var ids []string
		for id := leaving.Router().ID.RaftID; !added.Router().IsRemoved(id); c.Advance(20 * time.Millisecond) {
			if len(ids) > 2000 {
				t.Fatal("the removal does not finish")
			}
			ids = append(ids, added.MustSubmit(api.TaskSpec{Action: "pay", Target: []string{"bank", "card"}[len(ids)%2], Guarantee: "exactly_once",
				IdempotencyKey: strconv.Itoa(len(ids)), Verify: []byte(`{"person":"ann"}`)}))
		}
		if !leaving.Router().Closing() {
			t.Error("the removal committed while the node served clients")
		}
		leaving.Kill()
		for _, id := range ids {
			c.AwaitState(id, "completed")
		}
	})
}

func TestRemovalWaitsForProxiedCallAndCanBeCancelled(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		ctx, leaving := t.Context(), c.AddNode()
		arrived, respond, status := make(chan struct{}), make(chan struct{}), make(chan int, 1)
		origin, _ := c.Mock(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			close(arrived)
			select {
			case <-respond:
			case <-r.Context().Done():
			}
		}))
		c.ExpectCode("", nodetest.Err(c.Admin.PutCredential(ctx, api.NewCredential{Name: "api", Origin: origin, Header: "X-Key: @-", Secret: "secret", Allow: []string{"GET /a"}})))
		token := c.Token(api.NewToken{Name: "worker", Roles: []string{api.RoleAgent}, Agents: []string{"worker"}})
		c.Register("worker", "do:it")
		c.Submit(api.TaskSpec{Action: "do", Target: "it", LeaseSeconds: 600})
		c.Lease("worker")
		c.Go(func(context.Context) {
			code, _ := leaving.Fetch(http.MethodGet, "/v1/proxy/api/a", token, "")
			status <- code
		})
		select {
		case <-arrived:
		case code := <-status:
			t.Fatalf("the call ended early with status %d", code)
		}
		c.ExpectCode("", nodetest.Err(c.Nodes[0].RemoveNode(ctx, leaving.ID, "ann")))
		c.Eventually("the drain", func() error {
			if nodetest.Code(leaving.Ready()) != "draining" {
				return errors.New("the node is not draining")
			}
			return nil
		})
		c.Advance(10 * time.Second)
		c.ExpectCode("", nodetest.Err(c.Nodes[0].PromoteNode(ctx, leaving.ID, "ann")))
		close(respond)
		if code := <-status; code != http.StatusOK {
			t.Errorf("the call has status %d, want 200", code)
		}
		if err := <-leaving.Fatal(); !node.NeedsRepair(err) {
			t.Fatalf("the node stops with %v, want a restart", err)
		}
		leaving.Stop()
		leaving.Restart()
		c.Eventually("the node to serve again", leaving.Ready)
	})
}

// A node that is down loses its control replica first, so it does not learn that its task replicas must move.
func TestRemovalFinishesIfTheNodeReturnsAndLeadsAShard(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 3, Latency: 5 * time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
		leaving := c.AddNode()
		c.Eventually("the new node leads a shard", func() error {
			if len(leaving.Router().LedHere()) == 0 {
				return errors.New("it leads none")
			}
			return nil
		})
		c.AwaitPlacement()
		administrator := c.Leader(0)
		id := leaving.Router().ID.RaftID
		led := slices.Sorted(maps.Keys(leaving.Router().LedHere())) // its placement makes it keep these leaderships
		if len(led) == 0 || administrator == leaving {
			t.Fatalf("the new node leads the shards %v, want only task shards", led)
		}
		leaving.Host.Unplug()
		c.Eventually("the node is down", func() error {
			if administrator.Router().Peers.Up(id) {
				return errors.New("it is connected")
			}
			return nil
		})
		c.ExpectCode("", nodetest.Err(administrator.RemoveNode(t.Context(), leaving.ID, "ann")))
		c.Eventually("the node has lost its control replica", func() error {
			if status, _ := administrator.Router().Store.ShardStatus(0); slices.Contains(status.Learners, id) {
				return errors.New("it is a learner")
			}
			return nil
		})
		leaving.Host.Plug()
		c.TransferLeader(led[0], leaving)
		c.Eventually("the node has stopped", func() error {
			if err := leaving.ExitIfFailed(); !errors.Is(err, members.ErrRetired) {
				return fmt.Errorf("its error is %v", err)
			}
			return nil
		})
	})
}
