//go:build integration

package clustertest_test

import (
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

// expectQuery checks both orders of a list and its count. want is newest first. It returns how many of the three
// reported progress.
func expectQuery(t *testing.T, cl *client.Client, f api.TaskFilter, want ...string) (unfinished int) {
	t.Helper()
	for _, newest := range []bool{false, true} {
		var got []string
		paged, reports := f, 0
		paged.Newest, paged.Limit = newest, 3
		for more := true; more; more = paged.Cursor != "" {
			page, err := cl.Tasks(t.Context(), paged)
			if err != nil {
				t.Fatalf("%+v: %v", paged, err)
			}
			for _, task := range page.Tasks {
				got = append(got, task.TaskID)
			}
			if p := page.Progress; p != nil && 0 < p.Scanned && p.Scanned <= p.Total {
				reports = 1
			}
			paged.Cursor = page.NextCursor
		}
		unfinished += reports
		if newest && !slices.Equal(got, want) || !newest && !slices.Equal(got, slices.Sorted(slices.Values(want))) {
			t.Errorf("%+v: listed %v, want %v", paged, got, want)
		}
	}
	count, err := cl.CountTasks(t.Context(), api.TaskCountRequest{TaskFilter: f})
	if count.Progress != nil && !count.Exact {
		unfinished++
	}
	for count.NextCursor != "" {
		f.Cursor = count.NextCursor
		count, err = cl.CountTasks(t.Context(), api.TaskCountRequest{TaskFilter: f})
	}
	if err != nil || !count.Exact || count.Count != len(want) {
		t.Errorf("%+v: counted %+v, %v; want %d", f, count, err, len(want))
	}
	return unfinished
}

func TestQueryFindsEveryDisplayedName(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 3, Secure: true, LogRetain: 8}, func(t *testing.T, c *nodetest.Cluster) {
		submit := func(s api.TaskSpec) string {
			c.Advance(time.Second)
			s.Target = "shop"
			return c.Submit(s)
		}
		c.Register("payer", "pay:shop")
		failed := submit(api.TaskSpec{Action: "pay", IdempotencyKey: "order-1", SessionID: "monday"})
		foreign := submit(api.TaskSpec{Action: "ship", IdempotencyKey: "order-1", FleetID: "web", Description: "since Monday"})
		c.Settle("payer", c.Lease("payer"), api.Settlement{Verdict: "fail", NoRetry: true, Error: "step 'charge' failed: Card declined"})
		retrying := submit(api.TaskSpec{Action: "pay", RetryPolicy: &api.RetryPolicy{InitialDelaySeconds: 3600, MaxDelaySeconds: 3600}})
		c.Settle("payer", c.Lease("payer"), api.Settlement{Verdict: "fail", Error: "busy"})
		held := submit(api.TaskSpec{Action: "pay", Description: "after order-1"})
		c.Lease("payer")
		expectQuery(t, c.Admin, api.TaskFilter{Search: "payer"}, held, retrying, failed)
		expectQuery(t, c.Admin, api.TaskFilter{States: []string{"assigned", "running"}}, held)
		expectQuery(t, c.Admin, api.TaskFilter{States: []string{"ready"}}, foreign)
		expectQuery(t, c.Admin, api.TaskFilter{Retrying: true}, retrying)

		outage := c.Task(foreign).CreatedAt
		c.RestartAll()
		c.AwaitReady()
		for _, f := range []api.TaskFilter{{ID: failed}, {ID: failed[21:]}, {Search: failed[21:]}, {Search: "monday"}, {Search: "DECLINED"}, {Error: "card"},
			{Cause: "Card declined"}, {DeadLetters: true}, {Until: outage}, {FinishedSince: outage}, {IdempotencyKey: "order-1"}} {
			expectQuery(t, c.Admin, f, failed)
		}
		expectQuery(t, c.Admin, api.TaskFilter{}, held, retrying, foreign, failed)
		expectQuery(t, c.Admin, api.TaskFilter{Search: "order-1"}, foreign, failed)
		expectQuery(t, c.Admin, api.TaskFilter{Search: "pay:shop", Since: outage}, held, retrying)
		expectQuery(t, c.Admin, api.TaskFilter{Key: "0"})

		web := c.ClientIn("web", "eyes", api.RoleViewer)
		expectQuery(t, web, api.TaskFilter{Key: "order-1"}, foreign)
		expectQuery(t, web, api.TaskFilter{Search: "monday"}, foreign) // another fleet's session does not make it a name
		expectQuery(t, web, api.TaskFilter{ID: failed})

		count, err := c.Admin.CountTasks(t.Context(), api.TaskCountRequest{TaskFilter: api.TaskFilter{DeadLetters: true}, GroupBy: api.GroupByCause})
		if want := (api.TaskGroup{Action: "pay", Target: "shop", Cause: "Card declined", Count: 1, TaskID: failed}); !slices.Equal(count.Groups, []api.TaskGroup{want}) {
			t.Errorf("groups %+v, %v; want %+v", count.Groups, err, want)
		}
		c.ExpectCode("", nodetest.Err(c.Admin.Erase(t.Context(), failed, "asked")))
		expectQuery(t, c.Admin, api.TaskFilter{Search: "declined"})
		for _, f := range []api.TaskFilter{{ID: "abc"}, {ID: "order-1"}, {Text: strings.Repeat("x", api.MaxFilterTextBytes+1)}, {Search: "a", Text: "b"},
			{Key: "a", IdempotencyKey: "b"}, {Since: outage, Until: outage.Add(-1)}, {Limit: 1}} {
			c.ExpectCode("bad_parameter", nodetest.Err(c.Admin.CountTasks(t.Context(), api.TaskCountRequest{TaskFilter: f})))
		}
	})
}

// Repeated releases are not in the log, so only the lease table has their state and error.
func TestQuerySeesUnwrittenReleases(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		c.Register("poller", "poll:job")
		id := c.Submit(api.TaskSpec{Action: "poll", Target: "job"})
		for i := range 70 {
			c.Settle("poller", c.Lease("poller"), api.Settlement{Verdict: "release", RetryAfterSeconds: 0.2, Error: fmt.Sprint("pending ", i)})
		}
		expectQuery(t, c.Admin, api.TaskFilter{States: []string{"submitted"}, Error: "pending 69"}, id)
		expectCauses(t, c.Admin, api.TaskFilter{Retrying: true}, "pending 69=1")
		expectQuery(t, c.Admin, api.TaskFilter{States: []string{"ready"}})
	})
}

func TestQueryForTextReportsProgress(t *testing.T) {
	onDisk := func(cfg *node.Config) { cfg.TaskCacheBytes = 1 << 20 }
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2, LogRetain: 8, Config: onDisk}, func(t *testing.T, c *nodetest.Cluster) {
		needle := api.TaskSpec{Action: "a", Target: "b", Description: "needle"}
		first := c.Submit(needle)
		c.Advance(time.Second)
		c.Nodes[0].MustSubmitMany(21_000, api.TaskSpec{Action: "a", Target: "b"})
		c.Advance(time.Second)
		last := c.Submit(needle)
		c.Eventually("the tasks are paged out", func() error {
			paged := 0
			for shard := uint32(1); shard <= 2; shard++ {
				c.Nodes[0].Router().TaskShard(shard).View(func(t *ledger.Tasks) { paged += t.Paging().Tasks })
			}
			if paged < 16_000 {
				return fmt.Errorf("only %d", paged)
			}
			return nil
		})
		if got := expectQuery(t, c.Admin, api.TaskFilter{Search: "needle"}, last, first); got != 3 {
			t.Errorf("%d of two lists and a count reported progress, want all", got)
		}
	})
}
