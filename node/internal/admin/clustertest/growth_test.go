//go:build integration

package clustertest_test

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// joinNodes adds nodes at once, and returns the last one's forecast.
func joinNodes(c *nodetest.Cluster, count int) (f *api.NodeForecast) {
	c.T().Helper()
	for range count {
		x, err := c.Admin.AddNode(c.T().Context(), c.StartNode().ID, "")
		c.ExpectCode("", err)
		f = x.WillHold
	}
	for _, n := range c.Nodes[len(c.Nodes)-count:] {
		c.AwaitMembership(n, "member")
	}
	return f
}

// awaitGrowth waits until every running node has seen a step.
func awaitGrowth(c *nodetest.Cluster, taskShards uint32, step ledger.GrowthStep) {
	c.T().Helper()
	c.Eventually(fmt.Sprintf("step %d toward %d task shards", step, taskShards), func() error {
		for _, n := range c.Running() {
			if g := n.Router().Growth(); g.Target != taskShards || g.Step < step {
				return fmt.Errorf("%s has %+v", n.ID, g)
			}
		}
		return nil
	})
}

func growToSix(c *nodetest.Cluster) {
	c.T().Helper()
	joinNodes(c, 3)
	awaitGrowth(c, 8, ledger.GrowthOpen)
	c.AwaitPlacement()
	c.AwaitReady()
}

func limitGrowth(c *nodetest.Cluster, most int) error {
	return nodetest.Err(c.Admin.SetGrowth(c.T().Context(), api.Growth{MaxTaskShards: most}))
}

func keyedSpecs(prefix string, count int) (specs []api.TaskSpec) {
	for i := range count {
		specs = append(specs, api.TaskSpec{Action: "x", Target: "y", IdempotencyKey: fmt.Sprint(prefix, "-", i)})
	}
	return specs
}

// keyBook holds the task ID of each acknowledged key.
type keyBook map[string]string

// submit sends tasks through a node, and fails the test if a key gets a second task. It returns the first rejection.
func (b keyBook) submit(t *testing.T, cl *client.Client, specs []api.TaskSpec) error {
	t.Helper()
	verdicts, err := cl.SubmitBatch(t.Context(), specs)
	for i, v := range verdicts {
		switch key := specs[i].IdempotencyKey; {
		case v.Error != nil:
			err = cmp.Or(err, error(v.Error))
		case b[key] == "":
			b[key] = v.TaskID
		case b[key] != v.TaskID:
			t.Errorf("key %s has the tasks %s and %s", key, b[key], v.TaskID)
		}
	}
	return err
}

// check repeats every key through every node, and compares the node's list of tasks.
func (b keyBook) check(c *nodetest.Cluster) {
	t := c.T()
	t.Helper()
	var specs []api.TaskSpec
	for key := range b {
		specs = append(specs, api.TaskSpec{Action: "x", Target: "y", IdempotencyKey: key})
	}
	for _, n := range c.Running() {
		c.ExpectCode("", b.submit(t, c.ClientOf(n), specs))
		page, err := n.Tasks(t.Context(), api.TaskFilter{Action: "x", Limit: api.MaxPage})
		if err != nil || len(page.Tasks) != len(b) {
			t.Fatalf("%s lists %d of %d tasks: %v", n.ID, len(page.Tasks), len(b), err)
		}
		for _, s := range specs[:8] {
			page, err := n.Tasks(t.Context(), api.TaskFilter{IdempotencyKey: s.IdempotencyKey})
			if err != nil || len(page.Tasks) != 1 || page.Tasks[0].TaskID != b[s.IdempotencyKey] {
				t.Fatalf("%s finds %+v by key %s: %v", n.ID, page.Tasks, s.IdempotencyKey, err)
			}
		}
	}
}

// fillMemory submits keyed tasks until one is rejected, and returns the IDs of the others.
func fillMemory(c *nodetest.Cluster) (ids []string) {
	for full := false; !full; {
		verdicts, err := c.Nodes[0].Submit(c.T().Context(), keyedSpecs(fmt.Sprint(len(ids)), 250), "")
		c.ExpectCode("", err)
		for _, v := range verdicts {
			if v.Error == nil {
				ids = append(ids, v.TaskID)
				continue
			}
			c.ExpectCode("memory_full", v.Error)
			full = true
		}
		c.Advance(100 * time.Millisecond)
	}
	return ids
}

func expectGrowthCheck(c *nodetest.Cluster, name, text string) {
	c.T().Helper()
	d, err := c.Running()[0].Doctor(c.T().Context())
	if !slices.ContainsFunc(d.Checks, func(x api.DoctorCheck) bool {
		return x.Name == name && x.Status == "warn" && strings.Contains(x.Detail, text)
	}) {
		c.T().Errorf("no warning %s with %q: %+v, %v", name, text, d.Checks, err)
	}
}

func TestGrowthDoublesCapacity(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds, cases, tasks or bytes")
	}
	nodetest.SkipUnderRace(t)
	o := nodetest.Options{Config: func(cfg *node.Config) { cfg.MemoryBudgetBytes = 16 << 20 }}
	var onThree int
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		onThree = len(fillMemory(c))
		expectGrowthCheck(c, "capacity", "memory budget")
		growToSix(c) // the full nodes keep rejecting their share
		more := 0
		for i := range 2 * onThree / 250 {
			verdicts, _ := c.Nodes[5].Submit(t.Context(), keyedSpecs(fmt.Sprint("more", i), 250), "")
			more += len(slices.DeleteFunc(verdicts, func(v api.SubmitVerdict) bool { return v.Error != nil }))
			c.Advance(100 * time.Millisecond)
		}
		t.Logf("after %d tasks have filled three nodes, three more accept %d", onThree, more)
		if float64(more) < 0.8*float64(onThree) {
			t.Error("want 0.8 times as many")
		}
	})
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		growToSix(c)
		ids := fillMemory(c)
		t.Logf("three nodes accept %d tasks, and six %d", onThree, len(ids))
		if float64(len(ids)) < 1.8*float64(onThree) {
			t.Error("want 1.8 times as many")
		}
		for _, n := range c.Nodes {
			_, stored := n.Router().Backlogs()
			share := float64(stored.Tasks) / float64(len(ids))
			t.Logf("%s stores %.3f of them", n.ID, share)
			if share < 0.35 || share > 0.65 {
				t.Error("want 0.35 to 0.65")
			}
		}
	})
}

// Requests cross the fences of two generations, and no client sees an error.
func TestGrowthFailsNoRequest(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Latency: 20 * time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
		c.ExpectCode("", limitGrowth(c, 2))
		joinNodes(c, 3)
		book := keyBook{}
		for _, target := range []uint32{2, 8} {
			c.ExpectCode("", limitGrowth(c, int(target)))
			awaitGrowth(c, target, ledger.GrowthPlace)
			for c.Nodes[0].Router().Growth().InProgress() {
				if len(book) > 900 {
					t.Fatal("the growth does not finish")
				}
				specs := keyedSpecs(fmt.Sprint(len(book)), 4)
				verdicts := make([][]api.SubmitVerdict, len(c.Nodes))
				var wg sync.WaitGroup
				for i, n := range c.Nodes {
					wg.Go(func() { verdicts[i], _ = n.Submit(t.Context(), specs, "") })
					c.Advance(15 * time.Millisecond)
				}
				wg.Wait()
				for k, s := range specs {
					book[s.IdempotencyKey] = verdicts[0][k].TaskID
					for _, v := range verdicts {
						if v[k].Error != nil || v[k].TaskID != verdicts[0][k].TaskID {
							t.Fatalf("got %+v and %+v", v[k], verdicts[0][k])
						}
					}
				}
			}
		}
		book.check(c)
	})
}

func TestGrowthSurvivesKillsAndShrinking(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds, cases, tasks or bytes")
	}
	nodetest.Run(t, nodetest.Options{Secure: true, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		book := keyBook{}
		if f := joinNodes(c, 3).Growth; f == nil || *f != (api.GrowthForecast{TaskShards: 4, OfTaskShards: 8, AfterSeconds: 15}) {
			t.Errorf("forecast: %+v", f)
		}
		for step := ledger.GrowthPlace; step <= ledger.GrowthOpen; step++ {
			awaitGrowth(c, 8, step)
			victim := c.Leader(0)
			victim.Kill()
			c.Advance(10 * time.Second)
			c.ExpectCode("", book.submit(t, c.Admin, keyedSpecs(fmt.Sprint(step), 30)))
			if step != ledger.GrowthOpen { // the node would not know the new shards after its restart
				expectGrowthCheck(c, "growth", "waiting for "+victim.ID)
				for _, id := range book {
					if c.ShardOf(id) > 2 {
						t.Fatalf("task %s entered a new shard after step %d", id, step)
					}
				}
			} else {
				c.Partition(victim)
			}
			victim.Restart()
		}
		c.Advance(time.Second)
		for _, n := range c.Nodes {
			if got := n.Router().Shards(); got != 9 {
				t.Errorf("%s knows %d shards", n.ID, got)
			}
		}
		c.Heal()
		c.AwaitReady()
		book.check(c)
		for _, n := range c.Nodes[1:4] {
			c.RemoveNode(n)
		}
		book.check(c)
		c.VerifyLedgers()
	})
}

func TestGrowthContinuesWithoutARemovedFounder(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		joinNodes(c, 3)
		awaitGrowth(c, 8, ledger.GrowthPlace)
		lost := c.Follower(0)
		lost.Kill()
		c.RemoveNode(lost)
		awaitGrowth(c, 8, ledger.GrowthOpen)
		c.AwaitPlacement()
		writeEveryShard(c)
	})
}

func TestGrowthPolicy(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		expect := func(stage string, target int) *api.GrowthStatus {
			t.Helper()
			c.Advance(30 * time.Second)
			v, err := c.Admin.Cluster(t.Context())
			if err != nil || len(v.Shards) != 2 || v.Growth.Stage != stage || v.Growth.Target != target {
				t.Fatalf("%d shards, %+v, %v", len(v.Shards), v.Growth, err)
			}
			return v.Growth
		}
		expect("", 0)
		c.AddNode()
		if g := expect(api.GrowthWaiting, 4); time.Until(g.NotBefore) < 55*time.Minute {
			t.Errorf("one more node: %+v", g)
		}
		c.RemoveNode(c.Nodes[0])
		expect("", 0)

		for _, most := range []int{-1, 0, 65} {
			c.ExpectCode("invalid", limitGrowth(c, most))
		}
		c.ExpectCode("", limitGrowth(c, 1))
		joinNodes(c, 2)
		expect("", 0)
		c.ExpectCode("", limitGrowth(c, 5))
		awaitGrowth(c, 4, ledger.GrowthOpen)
		c.ExpectCode("invalid", limitGrowth(c, 2))
	})
}

// A former owner needs one replica to pass a key on. Without any, the key is not created elsewhere.
func TestGrowthWithoutTheFormerOwner(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		growToSix(c)
		c.Advance(5 * time.Second) // former replicas are deleted
		holders := slices.DeleteFunc(c.Running(), func(n *nodetest.Node) bool { return n.Router().TaskShard(1) == nil })
		accepted := func(prefix string) bool {
			c.Advance(5 * time.Second)
			verdicts, _ := c.Running(holders...)[0].Submit(t.Context(), keyedSpecs(prefix, 40), "")
			return slices.ContainsFunc(verdicts, func(v api.SubmitVerdict) bool { return v.Error == nil })
		}
		holders[0].Kill()
		holders[1].Kill()
		if !accepted("one") {
			t.Error("no key passed a shard without a quorum")
		}
		holders[2].Kill()
		if accepted("none") {
			t.Error("a key passed a silent shard")
		}
	})
}
