//go:build integration

package clustertest_test

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestPagesShowAffinity(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		task := api.TaskSpec{Action: "chat", Target: "reply", Affinity: "<chat-7>", AffinityWaitSeconds: 1.5}
		c.Register("owner", "chat:*")
		c.Register("thief", "chat:*")
		var id string
		for _, agent := range []string{"owner", "owner", "thief"} { // a first task, a hit and a steal
			id = c.Submit(task)
			c.Settle(agent, c.Lease(agent), api.Settlement{Verdict: api.VerdictComplete})
		}
		for path, want := range map[string][]string{"/ui/tasks/" + id: {">&lt;chat-7&gt;<", "1.5 s"}, "/ui/": {"1 lane hit, 1 lane steal"}} {
			_, page := c.Nodes[0].Fetch("GET", path, "", "")
			for _, w := range want {
				if !strings.Contains(page, w) {
					t.Errorf("%s lacks %s", path, w)
				}
			}
		}
	})
}
