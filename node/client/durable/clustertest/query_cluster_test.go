//go:build integration

package clustertest_test

import (
	"context"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestQueryAndBulkStayInTheAppsFleet(t *testing.T) {
	nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
		app, err := durable.New(durable.Config{Client: c.Admin, Fleet: "shop"})
		must(t, err)
		c.Nodes[0].MustSubmitMany(5, api.TaskSpec{FleetID: "shop", Action: "job", Target: "x"})
		c.Submit(api.TaskSpec{Action: "job", Target: "x"})
		cancel := api.BulkRequest{Verb: api.BulkCancel}
		for name, f := range map[string]api.TaskFilter{
			"zero": {}, "a page size": {Limit: 2}, "no states": {States: []string{}}, "partial": {Partial: true},
			"before": {Action: "job", Before: time.Unix(1, 0)},
		} {
			if result, err := app.Bulk(t.Context(), f, cancel, nil); err == nil {
				t.Errorf("%s: cancelled %d tasks, want an error", name, result.Done)
			}
		}
		result, err := app.Bulk(t.Context(), api.TaskFilter{Action: "job"}, cancel, nil)
		must(t, err)
		count, err := app.Count(t.Context(), api.TaskFilter{Action: "job"})
		must(t, err)
		listed := 0
		for _, err := range app.Tasks(t.Context(), api.TaskFilter{States: []string{"cancelled"}, Limit: 2}) {
			must(t, err)
			listed++
		}
		if result.Done != 5 || count != 5 || listed != 5 {
			t.Errorf("cancelled %d, counted %d and listed %d tasks, want 5 each", result.Done, count, listed)
		}
	})
}

func TestStepKeepsItsTries(t *testing.T) {
	for format, want := range map[uint8]uint32{4: 0, 5: 3} {
		nodetest.Run(t, nodetest.Options{Nodes: 1, MaxFormat: func(string) uint8 { return format }}, func(t *testing.T, c *nodetest.Cluster) {
			p := newProgram(c)
			var calls counter
			job := p.job(func(ctx context.Context) (any, error) { return durable.Do(ctx, "ship", calls.failing(2)) })
			stop := p.start("1")
			h, err := job.Submit(t.Context(), nil)
			must(t, err)
			c.AwaitState(h.ID, "completed")
			stop()
			c.RestartAll()
			steps, err := h.Steps(t.Context())
			must(t, err)
			if got := steps[len(steps)-1].Tries; got != want {
				t.Errorf("format %d: got %d tries, want %d", format, got, want)
			}
		})
	}
}
