//go:build integration

package clustertest_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestStoredBytesQuota(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 4}, func(t *testing.T, c *nodetest.Cluster) {
		ctx, value := t.Context(), fmt.Appendf(nil, `{"a":%q}`, strings.Repeat("x", 60_000))
		putQuota(c, "web", api.FleetQuota{MaxStoredBytes: 100_000})
		c.Register("builder", "build:go")
		large := task("web", "")
		large.Input = value
		id := expectQuota(t, c.Nodes[0], "nq", large, large)[0].TaskID
		l := c.Lease("builder")
		save := func(steps ...api.StepRequest) error {
			c.Advance(time.Second)
			return nodetest.Err(c.Client(client.Config{Patience: time.Second}).SaveSteps(ctx, id, api.StepsRequest{AgentID: "builder", Epoch: l.Epoch, Steps: steps}))
		}
		child := &api.TaskSpec{Action: "link", Target: "go"}
		check(c.Admin.SaveCheckpoint(ctx, id, api.SaveRequest{AgentID: "builder", Epoch: l.Epoch, Version: 1, State: value}))(t)
		c.ExpectCode("", save(api.StepRequest{Name: "within the reserve", Task: child}))
		expectQuota(t, c.Nodes[1], "qn", task("web", ""), api.TaskSpec{FleetID: "pay", Action: "charge", Target: "card"})
		c.ExpectCode("", save(api.StepRequest{Name: "a", Value: value}, api.StepRequest{Name: "b", Value: value}))
		c.ExpectCode("stale_lease", save(api.StepRequest{Name: "c", Value: value}, api.StepRequest{Name: "beyond it", Task: child})) // the parent is deferred
		c.Settle("builder", c.Lease("builder"), api.Settlement{Verdict: "complete", Result: value})
		c.AwaitState(id, "completed")
		c.Advance(checkpointed)

		used := usage(c, "web").StoredBytes
		if used/60_000 != 6 {
			t.Errorf("the fleet stores %d bytes, want six values", used)
		}
		var scraped float64
		for _, n := range c.Nodes {
			_, rest, _ := strings.Cut(n.Scrape(), `quorate_l5_fleet_stored_bytes{fleet="web"} `)
			scraped += check(strconv.ParseFloat(strings.Fields(rest)[0], 64))(t)
		}
		report := fmt.Sprint(check(c.Admin.Doctor(ctx))(t))
		if int64(scraped) != used || !strings.Contains(report, "web 0.3 MiB, pay 0.0 MiB") || !strings.Contains(report, "fleet web uses 360%") {
			t.Errorf("the metrics have %v of %d bytes; doctor: %s", scraped, used, report)
		}
		for _, disturb := range []func(){c.RestartAll, func() { c.Restore(node.RestoreConfig{Backup: c.Backup()}) }} {
			disturb()
			expectQuota(t, c.Nodes[0], "q", task("web", ""))
			if got := usage(c, "web").StoredBytes; got != used {
				t.Errorf("the usage went from %d to %d", used, got)
			}
		}
		check(c.Admin.Erase(ctx, id, "too large"))(t)
		expectQuota(t, c.Nodes[0], "n", large)
	})
}
