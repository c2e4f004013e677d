//go:build integration

package clustertest_test

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestBulkRetriesOneGroupOfErrorsWithIDs(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		for _, message := range []string{"503 for /ship/7", "503 for /ship/1003", "404 for /ship/8", "503 for /ship/all"} {
			start(c).fail(message)
		}
		f := api.TaskFilter{DeadLetters: true}
		groups := must(c.Admin.CountTasks(t.Context(), api.TaskCountRequest{TaskFilter: f, GroupBy: api.GroupByCause}))(t).Groups
		expect(t, "the largest group", groups[0].Cause, "503 for /ship/*")
		confirmed(t, c.Admin, api.BulkRetry, api.TaskFilter{Cause: "503 for /ship/7"}, 1)
		for _, g := range groups {
			expectBulk(t, c.Admin, api.TaskFilter{Cause: g.Cause}, bulkOf(api.BulkRetry), fmt.Sprint(g.Count))
		}
		expect(t, "the dead letters", deadLetters(c), "")
	})
}

func TestBulkDryRunPredictsAPurge(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		purge := func(f api.TaskFilter, want string) {
			t.Helper()
			for _, dry := range []bool{true, false} {
				r := must(c.Admin.Bulk(t.Context(), f, api.BulkRequest{Verb: api.BulkPurge, All: true, DryRun: dry}, nil))(t)
				got := fmt.Sprintf("%d of %d, children %d, dismissed %d", r.Eligible(), r.Matched, r.Children, r.Dismissed)
				expect(t, fmt.Sprint("the counts with dry run ", dry), got, want)
			}
		}
		h := start(c)
		paid := h.effect("card", "invoice")
		paid.complete("1")
		h.await("card")
		const kept = "0 of 1, children 0, dismissed 0"
		purge(api.TaskFilter{}, kept)
		h.fail("no")
		purge(api.TaskFilter{States: []string{"completed"}}, kept)
		purge(api.TaskFilter{ID: paid.TaskID}, kept)
		must(c.Admin.Dismiss(t.Context(), h.TaskID))(t)
		purge(api.TaskFilter{Limit: 1}, "2 of 2, children 1, dismissed 1")
	})
}

func TestBulkPurgeDeletesNoMoreThanConfirmed(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		h.effect("card", "invoice").complete("1")
		h.await("card")
		r := api.BulkRequest{Verb: api.BulkPurge, All: true, DryRun: true}
		r.Cutoff = must(c.Admin.Bulk(t.Context(), api.TaskFilter{}, r, nil))(t).Cutoff
		r.DryRun = false
		h.complete("1")
		expectBulk(t, c.Admin, api.TaskFilter{}, r, "0 bad_state:1")
		expectBulk(t, c.Admin, api.TaskFilter{}, bulkOf(api.BulkPurge), "2")
	})
}
