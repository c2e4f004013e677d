//go:build integration

package clustertest_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// killMajority stops two voters of a shard.
func killMajority(c *nodetest.Cluster, shard uint32) {
	p, _ := c.Nodes[0].Router().Placement(shard)
	for _, n := range c.Running() {
		if slices.Contains(p.Voters[:2], n.Router().ID.RaftID) {
			n.Kill()
		}
	}
	c.Advance(15 * time.Second)
}

func TestGrownClusterAvoidsFullShards(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds, cases, tasks or bytes")
	}
	nodetest.SkipUnderRace(t)
	o := nodetest.Options{Config: func(cfg *node.Config) { cfg.MemoryBudgetBytes = 16 << 20 }}
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		growToSix(c)
		for i, rejected := 0, 0; rejected < 30; i++ { // these keys stay in shard 1
			verdicts, err := c.Nodes[0].Submit(t.Context(), keyedSpecs(fmt.Sprint(ledger.ScheduleKeyPrefix, i), 1000), "")
			c.ExpectCode("", err)
			rejected++
			if verdicts[0].Error == nil {
				rejected = 0
			}
			c.Advance(100 * time.Millisecond)
		}
		const requests, size = 24, 10
		for range requests {
			verdicts, err := c.Nodes[0].Submit(t.Context(), slices.Repeat([]api.TaskSpec{{Action: "keyless", Target: "y"}}, size), "")
			if err != nil || verdicts[size-1].Error != nil {
				t.Fatalf("%+v, %v", verdicts, err)
			}
			c.Advance(200 * time.Millisecond)
		}
		page, err := c.Admin.Tasks(t.Context(), api.TaskFilter{Action: "keyless", Last: api.MaxPage})
		if err != nil || len(page.Tasks) != requests*size {
			t.Errorf("%d tasks, %v", len(page.Tasks), err)
		}
		expectGeneratedKeysAccepted(t, c)
		expectDeclaredEffectsAccepted(t, c)
	})
}

// The node generates the key of a declared effect that has none.
func expectDeclaredEffectsAccepted(t *testing.T, c *nodetest.Cluster) {
	const size = 40
	c.Register("payer", "pay:bank")
	effect := api.Declaration{Action: "pay", Target: "bank", Guarantee: "exactly_once", Verify: []byte(`{"person":"*"}`)}
	c.ExpectCode("", nodetest.Err(c.Admin.DeclareHandlers(t.Context(), api.DeclareHandlersRequest{AgentID: "payer", Declarations: []api.Declaration{effect}})))
	c.Advance(2 * time.Second)
	c.ExpectCode("", nodetest.Err(c.Nodes[0].Submit(t.Context(), slices.Repeat([]api.TaskSpec{{Action: "pay", Target: "bank"}}, size), "")))
	page, err := c.Admin.Tasks(t.Context(), api.TaskFilter{Action: "pay", Last: api.MaxPage})
	if err != nil || len(page.Tasks) != size || page.Tasks[0].IdempotencyKey == "" {
		t.Errorf("%d declared effects, want %d with keys: %v", len(page.Tasks), size, err)
	}
}

func expectGeneratedKeysAccepted(t *testing.T, c *nodetest.Cluster) {
	const size = 40
	cl := c.Client(client.Config{Patience: 2 * time.Second})
	stream := cl.Submitter()
	defer stream.Close()
	one := []api.TaskSpec{{Action: "generated", Target: "y"}}
	for range size {
		c.ExpectCode("", nodetest.Err(cl.Submit(t.Context(), one[0])))
	}
	c.ExpectCode("", nodetest.Err(cl.SubmitBatch(t.Context(), slices.Repeat(one, size))))
	c.ExpectCode("", nodetest.Err(stream.Submit(t.Context(), slices.Repeat(one, size))))
	page, err := c.Admin.Tasks(t.Context(), api.TaskFilter{Action: "generated", Last: api.MaxPage})
	if err != nil || len(page.Tasks) != 3*size {
		t.Errorf("%d tasks with generated keys, want %d: %v", len(page.Tasks), 3*size, err)
	}
}

func TestGrownClusterIsKnownToALaterMember(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	nodetest.Run(t, nodetest.Options{Latency: 5 * time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
		growToSix(c)
		id := c.Submit(anyTask)
		for c.ShardOf(id) == 1 {
			id = c.Submit(anyTask)
		}
		n := c.StartNode()
		neverDenies := func(when string, times int) {
			for range times {
				if _, err := n.Task(t.Context(), id, 0); nodetest.Code(err) == "task_not_found" {
					t.Errorf("%s: %v", when, err)
					return
				}
				c.Advance(5 * time.Millisecond)
			}
		}
		c.ExpectCode("", nodetest.Err(c.Admin.AddNode(t.Context(), n.ID, "")))
		neverDenies("while joining", 200)
		c.AwaitMembership(n, "member")
		n.Kill()
		c.Partition(n)
		n.Restart()
		neverDenies("after a restart", 2)
	})
}

func TestGrownClusterKeepsContinuationsAndQuotas(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		ctx, book := t.Context(), keyBook{}
		c.ExpectCode("", nodetest.Err(c.Admin.PutFleet(ctx, api.Fleet{FleetID: "q", Quota: api.FleetQuota{MaxWaitingTasks: 24}})))
		limited := keyedSpecs("limited", 25)
		for i := range limited {
			limited[i].FleetID, limited[i].Action = "q", "limited"
		}
		c.ExpectCode("", book.submit(t, c.Admin, limited[:8]))
		c.ExpectCode("", book.submit(t, c.Admin, keyedSpecs("loop", 8)))
		growToSix(c)
		for range 2 { // a repeated key needs no quota
			c.ExpectCode("", book.submit(t, c.Admin, limited[:24]))
			c.Advance(3 * time.Second)
		}
		for _, n := range c.Nodes {
			verdicts, err := n.Submit(ctx, limited[24:], "")
			if err != nil || verdicts[0].Error == nil || !strings.Contains(verdicts[0].Error.Code, "quota") {
				t.Errorf("%s exceeds the quota: %+v, %v", n.ID, verdicts, err)
			}
		}

		loops := keyedSpecs("loop", 16)
		c.ExpectCode("", book.submit(t, c.Admin, loops))
		c.Register("a", "x:y")
		continued := map[string]bool{}
		for range 2 * len(loops) {
			l := c.Lease("a")
			if continued[l.TaskID] {
				c.Nodes[5].MustComplete("a", l, "1")
				continue
			}
			continued[l.TaskID] = true
			c.ExpectCode("", nodetest.Err(c.Admin.Continue(ctx, l.TaskID, api.ContinueRequest{AgentID: "a", Epoch: l.Epoch, Input: []byte("2")})))
		}
		c.ExpectCode("", book.submit(t, c.Admin, loops))
		for _, s := range loops {
			if task := c.Task(book[s.IdempotencyKey]); task.State != "completed" || task.Continuations != 1 {
				t.Errorf("%+v", task)
			}
		}
	})
}

func TestGrownClusterServesPoolsBesideALeaderlessShard(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	nodetest.Run(t, nodetest.Options{Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		growToSix(c)
		c.ExpectCode("", nodetest.Err(c.Admin.PutFleet(ctx, api.Fleet{FleetID: "pay", Pools: []string{"gpu"}})))
		killMajority(c, shardApartFromFirst(c))
		n, pool := c.Leader(1), c.ClientIn("gpu", "agents", api.RoleAgent)
		c.ExpectCode("", nodetest.Err(pool.Register(ctx, c.Manifest("gpu-1", "x:y"))))
		verdicts, err := n.Submit(ctx, []api.TaskSpec{{Action: "x", Target: "y", FleetID: "pay"}}, "")
		c.ExpectCode("", err)
		n.MustLease("gpu-1")
		for i, want := range []api.NewReservation{{TaskID: verdicts[0].TaskID}, {FleetID: "pay"}} {
			want.AgentID, want.Name = "gpu-1", fmt.Sprint("card", i)
			if r, err := pool.Reserve(ctx, want, 0); err != nil || r.FleetID != "pay" {
				t.Errorf("%+v, %v", r, err)
			}
		}
		_, err = pool.Reserve(ctx, api.NewReservation{AgentID: "gpu-1", Name: "ambiguous"}, 0)
		if err == nil || !strings.Contains(err.Error(), "no_leader") {
			t.Errorf("without a task or fleet: %v", err)
		}
	})
}

func TestGrownClusterListsTasksInTheConsole(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Submit(anyTask)
		growToSix(c)
		killMajority(c, shardApartFromFirst(c))
		for _, n := range c.Running() {
			_, page := n.Fetch("GET", "/ui/tasks", "", "")
			for _, want := range []string{id, "some tasks are missing"} {
				if !strings.Contains(page, want) {
					t.Errorf("the page of %s lacks %q: %.200s", n.ID, want, page)
				}
			}
		}
	})
}

// shardApartFromFirst returns a task shard that shares no node with shard 1.
func shardApartFromFirst(c *nodetest.Cluster) uint32 {
	r := c.Nodes[0].Router()
	first, _ := r.Placement(1)
	for shard := uint32(2); ; shard++ {
		if p, _ := r.Placement(shard); !slices.Contains(first.Voters, p.Voters[0]) {
			return shard
		}
	}
}

func TestGrowthWithoutMostFoundersEndsByARestore(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		joinNodes(c, 3)
		awaitGrowth(c, 8, ledger.GrowthPlace)
		shard := shardApartFromFirst(c)
		killMajority(c, shard)
		if !c.Leader(0).Router().Stalled(shard) {
			t.Error("the repair of other shards waits for this one")
		}
		book := keyBook{}
		c.ExpectCode("", book.submit(t, c.Admin, keyedSpecs("k", 20)))
		c.Restore(node.RestoreConfig{Backup: c.Backup()}, c.Running()[:3]...)
		book.check(c)
		if g := c.Leader(0).Router().Growth(); g.InProgress() {
			t.Errorf("%+v", g)
		}
	})
}
