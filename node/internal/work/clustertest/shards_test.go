//go:build integration

package clustertest_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// onFourNodes runs a test with four shards on four nodes, so that each node lacks one shard.
func onFourNodes(t *testing.T, test func(*testing.T, *nodetest.Cluster)) {
	nodetest.Run(t, nodetest.Options{Shards: 4}, func(t *testing.T, c *nodetest.Cluster) {
		addNodes(c, 1)
		test(t, c)
	})
}

func addNodes(c *nodetest.Cluster, count int) {
	for range count {
		c.AddNode()
	}
	c.Advance(time.Second)
	c.AwaitPlacement()
	c.Advance(5 * time.Second) // the former replicas are deleted
}

// submitKeyed submits copies of a task in one request. Their keys spread them over the shards.
func submitKeyed(c *nodetest.Cluster, prefix string, count int, spec api.TaskSpec) (ids []string) {
	specs := slices.Repeat([]api.TaskSpec{spec}, count)
	for i := range specs {
		specs[i].IdempotencyKey = fmt.Sprint(prefix, i)
	}
	for _, v := range expectQuota(c.T(), c.Running()[0], strings.Repeat("n", count), specs...) {
		ids = append(ids, v.TaskID)
	}
	return ids
}

// followSubmits opens an event stream. The result checks that it has delivered exactly the given tasks, and
// returns the last event ID.
func followSubmits(c *nodetest.Cluster, n *nodetest.Node, after string) func(want []string) string {
	var mu sync.Mutex
	var got []string
	var last string
	ready := make(chan error, 2)
	c.Go(func(ctx context.Context) {
		ready <- n.Events(ctx, api.EventRequest{After: after, Filter: api.AuditFilter{Verb: "submit", Shard: -1}}, func(string) { ready <- nil }, func(ev api.Event) error {
			mu.Lock()
			defer mu.Unlock()
			if ev.ID != "" {
				got, last = append(got, ev.Record.TaskID), ev.ID
			}
			return nil
		})
	})
	c.ExpectCode("", <-ready)
	return func(want []string) string {
		c.T().Helper()
		c.Advance(300 * time.Millisecond)
		mu.Lock()
		defer mu.Unlock()
		if len(ready) > 0 {
			c.T().Fatalf("the stream on %s ended: %v", n.ID, <-ready)
		}
		if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
			c.T().Fatalf("%s delivered %d submissions, want %d", n.ID, len(got), len(want))
		}
		return last
	}
}

func TestShardsStreamAllEventsOnEveryNode(t *testing.T) {
	onFourNodes(t, func(t *testing.T, c *nodetest.Cluster) {
		all := append(submitKeyed(c, "a", 1000, task("", "")), submitKeyed(c, "b", 200, task("", ""))...)
		for i, n := range c.Nodes {
			id := followSubmits(c, n, "start")(all)
			live := followSubmits(c, n, "")
			ids := submitKeyed(c, n.ID, 20, task("", ""))
			live(ids)
			followSubmits(c, c.Nodes[(i+1)%4], id)(ids)
			all = append(all, ids...)
		}
	})
}

func TestShardsStreamEventsWhileReplicasMove(t *testing.T) {
	onFourNodes(t, func(t *testing.T, c *nodetest.Cluster) {
		var streams []func([]string) string
		for _, n := range c.Nodes {
			streams = append(streams, followSubmits(c, n, ""))
		}
		c.ExpectCode("", nodetest.Err(c.Nodes[0].DrainNode(t.Context(), "n2", "ann")))
		var ids []string
		for i := range 20 {
			ids = append(ids, submitKeyed(c, fmt.Sprint(i, "-"), 8, task("", ""))...)
			c.Advance(time.Second)
		}
		c.AwaitPlacement()
		c.Nodes[3].Kill()
		c.Advance(5 * time.Second)
		ids = append(ids, submitKeyed(c, "last", 8, task("", ""))...)
		for _, check := range streams[:3] {
			check(ids)
		}
	})
}

func listAll(c *nodetest.Cluster, n *nodetest.Node, f api.TaskFilter) (tasks int, missing []uint32) {
	for {
		page, err := c.ClientOf(n).Tasks(c.T().Context(), f)
		c.ExpectCode("", err)
		tasks += len(page.Tasks)
		missing = append(missing, page.MissingShards...)
		if f.Cursor = page.NextCursor; f.Cursor == "" {
			return tasks, missing
		}
	}
}

func expectCheck(c *nodetest.Cluster, n *nodetest.Node, want string) {
	c.T().Helper()
	if _, report := n.Fetch("GET", "/v1/doctor", "", ""); !strings.Contains(report, want) {
		c.T().Errorf("the report of %s lacks %q: %s", n.ID, want, report)
	}
}

func TestShardsKeepOrderUnderALimit(t *testing.T) {
	onFourNodes(t, func(t *testing.T, c *nodetest.Cluster) {
		c.Register("w", name)
		ids := submitKeyed(c, "a", 24, limited("k"))
		for range 8 { // one shard and one millisecond, but random serials
			spec := limited("k")
			spec.Affinity = "same"
			ids = append(ids, expectQuota(t, c.Nodes[0], "n", spec)[0].TaskID)
		}
		c.Advance(time.Second)
		for _, n := range c.Nodes {
			expectCheck(c, n, "tasks that wait for it: 32")
			for _, f := range []api.TaskFilter{{Limit: 5}, {Last: 100, Partial: true}} {
				if tasks, missing := listAll(c, n, f); tasks != len(ids) || missing != nil {
					t.Errorf("%s lists %d tasks without shards %v", n.ID, tasks, missing)
				}
			}
		}
		c.RestartAll()
		put(c, api.Limit{RunningEach: 1})
		for i, id := range ids {
			l := c.Nodes[0].MustLease("w")
			if l.TaskID != id {
				t.Fatalf("lease %d is task %d", i, slices.Index(ids, l.TaskID))
			}
			c.Nodes[0].MustComplete("w", l, "1")
		}
	})
}

func TestShardsKeepPriorities(t *testing.T) {
	onFourNodes(t, func(t *testing.T, c *nodetest.Cluster) {
		c.Register("w", "build:go")
		submitKeyed(c, "low", 60, api.TaskSpec{Action: "build", Target: "go", Priority: "low"})
		for _, n := range c.Nodes {
			critical := submitKeyed(c, n.ID, 8, api.TaskSpec{Action: "build", Target: "go", Priority: "critical"})
			for i := range critical {
				c.Advance(200 * time.Millisecond)
				l := n.MustLease("w")
				if !slices.Contains(critical, l.TaskID) {
					t.Fatalf("lease %d on %s is not critical", i, n.ID)
				}
				n.MustComplete("w", l, "1")
			}
		}
	})
}

func TestShardsWorkBesideALeaderlessOne(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 5, Shards: 4}, func(t *testing.T, c *nodetest.Cluster) {
		addNodes(c, 1)
		limits := map[uint32]string{} // by home shard
		for i := 0; len(limits) < 4; i++ {
			limits[c.Nodes[0].Router().LimitShard(ledger.LimitName{Fleet: api.DefaultFleet, Name: fmt.Sprint("l", i)})] = fmt.Sprint("l", i)
		}
		for l := range maps.Values(limits) {
			c.ExpectCode("", nodetest.Err(c.Admin.PutLimit(t.Context(), api.Limit{Name: l, Running: 1000})))
		}
		putQuota(c, "q", api.FleetQuota{MaxWaitingTasks: 9})
		submitKeyed(c, "q", 8, task("q", ""))
		c.Advance(time.Second)
		expectCheck(c, c.Nodes[0], "9 of the 15 pairs")

		p, _ := c.Nodes[0].Router().Placement(1)
		down := slices.DeleteFunc(c.Running(), func(n *nodetest.Node) bool { return !slices.Contains(p.Voters[:2], n.Router().ID.RaftID) })
		for _, n := range down {
			n.Kill()
		}
		c.Advance(10 * time.Second)
		healthy := uint32(2)
		for !c.Running()[0].Router().HasLeader(healthy) {
			healthy++
		}
		for _, n := range c.Running() {
			c.ExpectCode("", n.Ready())
			if v, err := c.ClientOf(n).Cluster(t.Context()); err != nil || v.Replication.MovingShards != 0 {
				t.Errorf("%s reports the outage as a move: %+v, %v", n.ID, v.Replication, err)
			}
		}
		n := c.Leader(healthy)
		began := time.Now()
		stream := followSubmits(c, n, "")
		var ids, stuck []string
		for range 8 {
			ids = append(ids, expectQuota(t, n, "n", task("", ""))[0].TaskID)
		}
		stream(ids)
		expectQuota(t, n, "nq", task("q", ""), task("q", ""))
		for _, f := range []api.TaskFilter{{FleetID: "default", Limit: 3, Partial: true}, {FleetID: "default", Last: 100, Partial: true}} {
			if tasks, missing := listAll(c, n, f); tasks != 8 || len(missing) != 2 || missing[0] != 1 {
				t.Errorf("%d tasks without shards %v", tasks, missing)
			}
		}
		c.ExpectCode("", nodetest.Err(n.Register(t.Context(), nodetest.Manifest("limited", 1, "*:*"))))
		n.MustLease("limited")
		under := func(home uint32) api.TaskSpec {
			return api.TaskSpec{Action: "export", Target: "data", Limit: &api.TaskLimit{Name: limits[home]}}
		}
		for range 2 { // more than a batch in each healthy shard
			stuck = append(stuck, expectQuota(t, n, strings.Repeat("n", 300), slices.Repeat([]api.TaskSpec{under(1)}, 300)...)[299].TaskID)
		}
		id := n.MustSubmit(under(healthy))
		c.Advance(100 * time.Millisecond)
		if state := n.MustTask(id).State; state != "ready" || time.Since(began) > time.Second {
			t.Errorf("after %v, a task under a healthy limit is %s", time.Since(began), state)
		}
		if status, body := n.Fetch("GET", "/v1/tasks", "", ""); status != 503 || !strings.Contains(body, "partial=true") {
			t.Errorf("a complete list: %d %.300s", status, body)
		}
		down[0].Restart()
		for _, id := range stuck {
			c.AwaitState(id, "ready")
		}
	})
}

func TestShardsSurviveTheLossOfAZone(t *testing.T) {
	zones := map[string]string{"n1": "a", "n2": "a", "n3": "b", "n4": "b", "n5": "c", "n6": "c"}
	nodetest.Run(t, nodetest.Options{Shards: 4, Config: func(cfg *node.Config) { cfg.Zone = zones[cfg.NodeID] }}, func(t *testing.T, c *nodetest.Cluster) {
		c.Advance(5 * time.Second)
		expectCheck(c, c.Nodes[0], "does not survive the loss of zone a")
		addNodes(c, 3)
		for zone := range slices.Chunk(c.Nodes, 2) {
			expectCheck(c, zone[0], "survives the loss of any one zone: a, b, c")
			zone[0].Kill()
			zone[1].Kill()
			c.Advance(5 * time.Second)
			c.Leader(0)
			submitKeyed(c, zone[0].ID, 16, task("", ""))
			zone[0].Restart()
			zone[1].Restart()
			c.AwaitReady()
			c.Advance(5 * time.Second)
		}
	})
}
