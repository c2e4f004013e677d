//go:build integration

package clustertest_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func (q *queueOrder) cancel(ids []string) {
	for _, id := range ids {
		if _, err := q.Admin.Cancel(q.T().Context(), id, ""); err != nil {
			q.T().Fatal(err)
		}
	}
}

// The task behind a stale handle must not be leased in its place.
func TestStaleHandlesKeepNoPlace(t *testing.T) {
	moveLeaders := func(q *queueOrder, _ []string) {
		if len(q.Nodes) > 1 {
			q.MoveLeaders(1)
			q.AwaitPlacement()
		}
	}
	expiring := func() api.TaskSpec {
		deadline := time.Now().Add(time.Second)
		return api.TaskSpec{Deadline: &deadline}
	}
	for _, tc := range []struct {
		name    string
		removed func() api.TaskSpec // of four in five of the first 32 tasks, which leave the queue
		spoil   func(q *queueOrder, removed []string)
	}{
		{"cancellation", func() api.TaskSpec { return api.TaskSpec{} }, (*queueOrder).cancel},
		{"change of leader", nil, moveLeaders},
		{"deadline", expiring, func(*queueOrder, []string) {}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			forEachLayout(t, func(t *testing.T, q *queueOrder) {
				var removed, want []string
				for i := range 40 {
					if tc.removed != nil && i < 32 && i%5 != 0 {
						removed = append(removed, q.add(1, "go", tc.removed())...)
						continue
					}
					want = append(want, fmt.Sprint("go ", i))
					q.add(1, "go", api.TaskSpec{Description: fmt.Sprint(" ", i)})
				}
				tc.spoil(q, removed)
				q.Advance(2 * time.Second)
				q.expect(want)
			})
		})
	}
}

// A task that any agent may steal also has a ticket in the shared queue, which stays there if the preferred agent takes
// the task. The number of such tasks decides which node has the oldest of the others.
func TestStaleTicketsKeepNoPlace(t *testing.T) {
	for _, count := range []int{4, 5, 6} {
		t.Run(fmt.Sprint(count, " tickets"), func(t *testing.T) {
			forEachLayout(t, func(t *testing.T, q *queueOrder) {
				for range count {
					q.add(1, "go", api.TaskSpec{Affinity: api.AgentAffinity + "b", AffinityWaitSeconds: 0.05})
				}
				for range count {
					q.Nodes[0].MustSettle("b", q.Nodes[0].MustLease("b"), api.VerdictComplete)
				}
				var want []string
				for i := range 8 {
					want = append(want, fmt.Sprint("go ", i))
					q.add(1, "go", api.TaskSpec{Description: fmt.Sprint(" ", i)})
				}
				q.expect(want)
			})
		})
	}
}

// A poll without a wait gets a task although more queues than it may plan for begin with a stale handle.
func TestStaleHandlesHideNoTask(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 3, Shards: 2, Latency: time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
		n := staleQueues(t, c, 40)
		if got, err := n.Lease(t.Context(), api.LeaseRequest{AgentID: "a"}); err != nil || len(got.Tasks) != 1 {
			t.Errorf("leased %v, %v, want one task", got, err)
		}
	})
}

// A call that may wait stops planning after 64 round trips, however many queues begin with a stale handle.
func TestStaleHandlesDelayACallByFewRoundTrips(t *testing.T) {
	const latency = time.Millisecond
	nodetest.Run(t, nodetest.Options{Nodes: 3, Shards: 2, Latency: latency}, func(t *testing.T, c *nodetest.Cluster) {
		n := staleQueues(t, c, 60)
		began := time.Now()
		got, err := n.Lease(t.Context(), api.LeaseRequest{AgentID: "a", WaitSeconds: 30})
		if trips := time.Since(began) / (2 * latency); err != nil || len(got.Tasks) != 1 || trips > 70 {
			t.Errorf("leased %d tasks (%v) in %d round trips, want one task in at most 70", len(got.Tasks), err, trips)
		}
	})
}

// staleQueues gives each of count capabilities four cancelled tasks, and then four ready ones. It returns the node that
// leads neither task shard.
func staleQueues(t *testing.T, c *nodetest.Cluster, count int) *nodetest.Node {
	c.AwaitPlacement()
	q := &queueOrder{Cluster: c}
	m := nodetest.Manifest("a", 0, "vet:*")
	m.Heartbeat = 300
	if _, err := c.Admin.Register(t.Context(), m); err != nil {
		t.Fatal(err)
	}
	var cancelled []string
	for i := range count {
		cancelled = append(cancelled, q.add(4, fmt.Sprint("t", i), api.TaskSpec{})...)
	}
	for i := range count {
		q.add(4, fmt.Sprint("t", i), api.TaskSpec{})
	}
	q.cancel(cancelled)
	for _, n := range c.Nodes {
		if n != c.Leader(1) && n != c.Leader(2) {
			return n
		}
	}
	panic("three nodes lead two shards")
}

func TestSuspectYieldsToATaskBehindAStaleHandle(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 1}, func(t *testing.T, c *nodetest.Cluster) {
		expireLeases(c, 2, "normal", "normal")
		held := leaseOneSuspect(t, c)
		critical := c.Nodes[0].MustSubmitMany(2, api.TaskSpec{Action: "run", Target: "good", Priority: "critical"})
		(&queueOrder{Cluster: c}).cancel(critical[:1])
		c.Settle("a", held, api.Settlement{Verdict: "complete"})
		if got := c.Lease("a"); got.TaskID != critical[1] {
			t.Errorf("leased a task of priority %s, want the critical task", got.Priority)
		}
	})
}

// A node of an earlier release gives up after a few empty responses. While one may be a member, a leader therefore skips
// stale handles at once.
func TestStaleHandlesAreSkippedUnderAnEarlierFormat(t *testing.T) {
	const latency = time.Millisecond
	format := func(string) uint8 { return ledger.Format8 }
	nodetest.Run(t, nodetest.Options{Nodes: 3, Shards: 2, Latency: latency, MaxFormat: format}, func(t *testing.T, c *nodetest.Cluster) {
		n := staleQueues(t, c, 8)
		began := time.Now()
		got, err := n.Lease(t.Context(), api.LeaseRequest{AgentID: "a", WaitSeconds: 30})
		if trips := time.Since(began) / (2 * latency); err != nil || len(got.Tasks) != 1 || trips > 2 {
			t.Errorf("leased %d tasks (%v) in %d round trips, want one task in at most 2", len(got.Tasks), err, trips)
		}
	})
}

// addSpoiled submits count tasks that stay ready, each behind three that are then cancelled.
func (q *queueOrder) addSpoiled(count int, target string, spec api.TaskSpec) {
	var cancelled []string
	for range count {
		cancelled = append(cancelled, q.add(4, target, spec)[:3]...)
	}
	q.cancel(cancelled)
	q.Advance(time.Second)
}

func countOf(targets []string, target string) int {
	return len(slices.DeleteFunc(slices.Clone(targets), func(x string) bool { return x != target }))
}

// A fleet whose tasks keep expiring has a stale handle at each of its turns. Only several leaders need plans.
func TestStaleHandlesCostAFleetNoTurn(t *testing.T) {
	inLayout(t, nodetest.Options{Nodes: 3, Shards: 4}, func(t *testing.T, q *queueOrder) {
		q.add(50, "batch", api.TaskSpec{FleetID: "batch"})
		q.addSpoiled(40, "live", api.TaskSpec{FleetID: "live"})
		q.take(20, 1) // a fleet's first turn comes at random
		if got := q.take(30, 1); countOf(got, "live") != 15 {
			t.Errorf("leased %v, want half of them from each fleet", got)
		}
	})
}

func TestStaleHandlesOvertakeNoTask(t *testing.T) {
	forEachLayout(t, func(t *testing.T, q *queueOrder) {
		q.add(10, "oldest", api.TaskSpec{Priority: "low"})
		q.addSpoiled(60, "high", api.TaskSpec{Priority: "high"})
		if got := q.take(56, 1); countOf(got, "oldest") != 3 {
			t.Errorf("leased %v, want the oldest task at one lease in 16", got)
		}
	})
}

// The agent may not run the tasks that it has approved. Their handles are valid, so a leader passes them all at once.
func TestWithheldTasksCostNoRoundTrip(t *testing.T) {
	const latency = time.Millisecond
	inLayout(t, nodetest.Options{Nodes: 3, Shards: 4, Latency: latency}, func(t *testing.T, q *queueOrder) {
		effect := api.TaskSpec{FleetID: "approved", Guarantee: "exactly_once", Verify: []byte(`{"action":"check"}`)}
		for _, id := range q.add(100, "withheld", effect) {
			if _, err := q.Nodes[0].Approve(t.Context(), id, api.Judgement{By: "a"}); err != nil {
				t.Fatal(err)
			}
		}
		q.add(20, "go", api.TaskSpec{})
		var leasing time.Duration
		for range 10 {
			began := time.Now()
			q.Nodes[0].MustLease("a")
			leasing += time.Since(began)
		}
		if trips := leasing / (2 * latency); trips > 30 {
			t.Errorf("ten leases took %d round trips, want at most 30", trips)
		}
	})
}
