//go:build integration

package clustertest_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// expectCauses checks the groups of a count, which must take one request.
func expectCauses(t *testing.T, cl *client.Client, f api.TaskFilter, want string) {
	t.Helper()
	count := must(cl.CountTasks(t.Context(), api.TaskCountRequest{TaskFilter: f, GroupBy: api.GroupByCause}))(t)
	var groups []string
	for _, g := range count.Groups {
		groups = append(groups, fmt.Sprint(g.Cause, "=", g.Count))
	}
	slices.Sort(groups)
	if got := strings.Join(groups, " "); got != want || !count.Exact {
		t.Errorf("causes %q, exact: %t; want exactly %q", got, count.Exact, want)
	}
}

func TestQueryFindsAWorkflowBetweenTries(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, LogRetain: 8}, func(t *testing.T, c *nodetest.Cluster) {
		retrying := api.TaskFilter{Retrying: true}
		h := start(c)
		h.save(api.StepRequest{Name: "send/!try1", Error: "down\nTraceback", DueInSeconds: new(20.0)}, api.StepRequest{Name: "nap", DueInSeconds: new(3600.0)})
		h.suspend(1, "send/!try1", "nap")
		expectQuery(t, c.Admin, retrying, h.TaskID)
		expectText(t, consolePage(c, "", nil), "1 task is retrying", "<q>down</q>", "is retrying a step")
		c.RestartAll()
		expectQuery(t, c.Admin, api.TaskFilter{Retrying: true, Cause: "down"}, h.TaskID)
		h.Lease = c.Lease(h.agent)
		h.save(value("other", "1"))
		expectCauses(t, c.Admin, retrying, "down=1")
		h.save(value("send", "1"))
		expectCauses(t, c.Admin, retrying, "")
		h.suspend(1, "nap")
		expectQuery(t, c.Admin, retrying)
	})
}

// failTasks fails the next tasks of the agent w.
func failTasks(c *nodetest.Cluster, count int, final bool, message func(left int) string) {
	t, n := c.T(), c.Nodes[0]
	for count > 0 {
		var list []api.Settlement
		for _, l := range must(n.Lease(t.Context(), api.LeaseRequest{AgentID: "w", Max: min(count, api.MaxBatch), WaitSeconds: 30}))(t).Tasks {
			list = append(list, api.Settlement{TaskID: l.TaskID, Epoch: l.Epoch, Verdict: api.VerdictFail, Error: message(count), NoRetry: final})
			count--
		}
		must(n.Settle(t.Context(), "w", list))(t)
	}
}

func TestQueryByCauseFollowsEveryChange(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		dead, spec := api.TaskFilter{DeadLetters: true}, api.TaskSpec{Action: "a", Target: "b"}
		c.Register("w", "a:b")
		ids := c.Nodes[0].MustSubmitMany(3, spec)
		failTasks(c, 3, true, func(int) string { return "down" })
		expectCauses(t, c.ClientIn("web", "eyes", api.RoleViewer), dead, "")
		expectCauses(t, c.Admin, dead, "down=3")
		expectCauses(t, c.Admin, api.TaskFilter{DeadLetters: true, ID: ids[0]}, "down=1")
		expectCauses(t, c.Admin, api.TaskFilter{DeadLetters: true, States: []string{"timed_out"}}, "")
		must(c.Admin.Dismiss(t.Context(), ids[0]))(t)
		expectCauses(t, c.Admin, dead, "down=2")
		must(c.Admin.Erase(t.Context(), ids[1], "asked"))(t)
		expectCauses(t, c.Admin, dead, "=1 down=1")

		c.Nodes[0].MustSubmitMany(130, spec) // more causes than a memo holds
		failTasks(c, 130, true, func(left int) string { return fmt.Sprint(left) })
		count := must(c.Admin.CountTasks(t.Context(), api.TaskCountRequest{TaskFilter: dead, GroupBy: api.GroupByCause}))(t)
		expect(t, "the count with many causes", count.Count, 132)
	})
}

func TestQueryBoundsLargeCounts(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds, cases, tasks or bytes")
	}
	const tasks = 34_000 // three ranges of the index
	onDisk := func(cfg *node.Config) { cfg.TaskCacheBytes = 1 << 20 }
	nodetest.Run(t, nodetest.Options{Nodes: 1, LogRetain: 8, Config: onDisk}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		must(n.Register(t.Context(), nodetest.Manifest("w", api.MaxBatch, "a:b")))(t)
		n.MustSubmitMany(tasks, api.TaskSpec{Action: "a", Target: "b", RetryPolicy: &api.RetryPolicy{InitialDelaySeconds: 3600, MaxDelaySeconds: 3600}})
		failTasks(c, tasks, false, func(int) string { return "down" })
		c.Eventually("the tasks are paged out", func() (err error) {
			n.Router().TaskShard(1).View(func(x *ledger.Tasks) {
				if paged := x.Paging().Tasks; paged < tasks*2/3 {
					err = fmt.Errorf("only %d", paged)
				}
			})
			return err
		})
		retrying := api.TaskFilter{Retrying: true}
		for _, r := range []api.TaskCountRequest{{TaskFilter: api.TaskFilter{AgentID: "w"}}, {TaskFilter: retrying, GroupBy: api.GroupByCause}} {
			part := must(c.Admin.CountTasks(t.Context(), r))(t)
			mayBeWhole := r.GroupBy != "" // grouping finishes the range in which its budget ends, which may be the last
			isPart := !part.Exact && part.Count < tasks && part.Progress != nil
			if !isPart && !mayBeWhole {
				t.Errorf("%+v counted %+v; want a part, with progress", r, part)
			}
			for part.NextCursor != "" {
				r.Cursor = part.NextCursor
				part = must(c.Admin.CountTasks(t.Context(), r))(t)
			}
			if !part.Exact || part.Count != tasks {
				t.Errorf("%+v counted %+v; want exactly %d", r, part, tasks)
			}
		}
		expectCauses(t, c.Admin, retrying, "down=34000") // reading the tasks again would take several requests
	})
}
