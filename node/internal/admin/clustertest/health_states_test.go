//go:build integration

package clustertest_test

import (
	"fmt"
	"maps"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestCountsAgreeWithTaskList(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		ctx := t.Context()
		expect := func(want map[string]int) {
			t.Helper()
			status, err := c.Follower(1).Cluster(ctx)
			if err != nil || !maps.Equal(status.Tasks, want) {
				t.Errorf("status counts %v (%v), want %v", status.Tasks, err, want)
			}
			metrics := httptest.NewRecorder()
			c.Leader(1).Metrics().ServeHTTP(metrics, httptest.NewRequest("GET", "/metrics", nil))
			for _, state := range []string{"ready", "assigned", "running"} {
				if line := fmt.Sprintf("quorate_l5_tasks{state=%q} %d\n", state, want[state]); !strings.Contains(metrics.Body.String(), line) {
					t.Errorf("the metrics lack %s", line)
				}
				for _, last := range []int{0, 10} {
					page, err := c.Admin.Tasks(ctx, api.TaskFilter{States: []string{state}, Last: last})
					if err != nil || len(page.Tasks) != want[state] {
						t.Errorf("listed %d %s tasks (%v), want %d", len(page.Tasks), state, err, want[state])
					}
				}
			}
		}
		c.Register("worker", "build:go")
		for range 4 {
			c.Submit(api.TaskSpec{Action: "build", Target: "go", LeaseSeconds: 600})
		}
		first := c.Lease("worker")
		c.Lease("worker")
		expect(map[string]int{"ready": 2, "assigned": 2})
		if _, err := c.Admin.Start(ctx, first.TaskID, api.Claim{AgentID: "worker", Epoch: first.Epoch}); err != nil {
			t.Fatal(err)
		}
		expect(map[string]int{"ready": 2, "assigned": 1, "running": 1})
		c.Settle("worker", first, api.Settlement{Verdict: api.VerdictComplete})
		expect(map[string]int{"ready": 2, "assigned": 1, "completed": 1})
	})
}
