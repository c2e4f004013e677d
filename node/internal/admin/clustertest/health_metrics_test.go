//go:build integration

package clustertest_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/admin/health"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// Queue metrics name a bounded number of targets and aggregate the rest.
func TestQueueMetrics(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		for i := range 3 * health.NamedTargets {
			n.MustSubmit(api.TaskSpec{Action: "deploy", Target: fmt.Sprint("order-", i)})
		}
		n.MustRegister("a", "vet:*")
		n.MustSubmit(api.TaskSpec{Action: "vet", Target: "go"})
		n.MustSubmit(api.TaskSpec{Action: "pay", Target: "bill", Approval: []byte(`{"approvers":1}`)})
		var got string
		c.Eventually("a nonzero approval wait", func() error {
			if got = n.Scrape(); strings.Contains(got, "quorate_l7_oldest_approval_seconds 0\n") {
				return errors.New("not yet")
			}
			return nil
		})
		for _, want := range []string{
			fmt.Sprintf("quorate_l5_tasks_without_agent %d\n", 3*health.NamedTargets), `quorate_l5_queue_length{capability="vet:go",phase="queued"} 1` + "\n",
			fmt.Sprintf(`quorate_l5_queue_length{capability="deploy:*",phase="queued"} %d`+"\n", 2*health.NamedTargets), "quorate_l5_oldest_waiting_seconds ",
			`quorate_l5_tasks{state="awaiting_approval"} 1` + "\n", `quorate_l5_tasks{state="unknown"} 0` + "\n", "quorate_l7_oldest_approval_seconds 0.",
			`quorate_l3_agents{state="healthy"} 1` + "\n", `quorate_l3_agents{state="offline"} 0` + "\n", `quorate_build_info{goversion="go`, "quorate_l5_memory_full 0\n",
		} {
			if !strings.Contains(got, want) {
				t.Errorf("%q is missing", want)
			}
		}
		if k := strings.Count(got, `capability="deploy:`); k != 3*(health.NamedTargets+1) {
			t.Errorf("%d series of deploy", k)
		}
		if t.Failed() {
			t.Log(got)
		}
	})
}
