//go:build integration

package clustertest_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestPitfalls(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		report := func(n *nodetest.Node, p api.NewPitfall) api.Pitfall {
			t.Helper()
			got, err := n.ReportPitfall(t.Context(), p)
			if err != nil {
				t.Fatal(err)
			}
			return got
		}
		push := api.NewPitfall{AgentID: "a1", Tool: "git", Error: "push rejected: the remote has commits that you lack (12345)", Capability: "push:repo"}
		first := report(c.Nodes[0], push)
		push.AgentID, push.Tool, push.Fix = "a2", "Git", "git pull --rebase, with token=ghp_0123456789abcdefghijABCDEFGHIJ012345"
		push.Error = "Push rejected; the remote has commits that you lack (98765)!"
		second := report(c.Nodes[1], push)
		if second.PitfallID != first.PitfallID || second.Reports != 2 || second.WrittenBy != "a1" || second.FixBy != "a2" || strings.Contains(second.Fix, "ghp_") {
			t.Fatalf("%+v, then %+v", first, second)
		}
		report(c.Nodes[2], api.NewPitfall{AgentID: "a1", Tool: "npm", Error: "install hangs without a network"})
		report(c.Nodes[2], api.NewPitfall{AgentID: "a1", Tool: "git", Error: "another fleet's", FleetID: "other"})
		list, err := c.Nodes[0].Pitfalls(t.Context(), api.PitfallFilter{Keyword: "why is my PUSH rejected"})
		if err != nil || list.Count != 1 || list.Pitfalls[0].PitfallID != first.PitfallID {
			t.Fatalf("%+v, %v", list, err)
		}
		if list, err = c.Nodes[1].Pitfalls(t.Context(), api.PitfallFilter{Limit: 2}); err != nil || list.Count != 2 || !list.More {
			t.Fatalf("%+v, %v", list, err)
		}

		// A lease includes the pitfalls of the task's capability and of the tools that it mentions.
		c.Nodes[2].MustRegister("w", "push:repo", "build:web")
		lease := func(s api.TaskSpec) []api.Pitfall {
			t.Helper()
			c.Nodes[0].MustSubmit(s)
			got, err := c.Nodes[2].Lease(t.Context(), api.LeaseRequest{AgentID: "w", WaitSeconds: 60})
			if err != nil || len(got.Tasks) != 1 {
				t.Fatalf("%+v, %v", got, err)
			}
			return got.Tasks[0].Pitfalls
		}
		gets := func(what string, s api.TaskSpec, right func([]api.Pitfall) bool) { // pitfalls reach a node one by one
			t.Helper()
			c.Eventually(what, func() error {
				if got := lease(s); !right(got) {
					return fmt.Errorf("%+v", got)
				}
				return nil
			})
		}
		gets("a lease with its pitfall", api.TaskSpec{Action: "push", Target: "repo"}, func(got []api.Pitfall) bool {
			return len(got) == 1 && got[0].Error == first.Error && got[0].WrittenBy == "a1" && got[0].FixBy == "a2"
		})
		gets("a lease with its tool's pitfall", api.TaskSpec{Action: "build", Target: "web", Description: "Run npm install, then build."}, func(got []api.Pitfall) bool {
			return len(got) == 1 && got[0].Tool == "npm"
		})
		if got := lease(api.TaskSpec{Action: "build", Target: "web", Description: "It hangs without a network."}); got != nil {
			t.Errorf("%+v", got)
		}

		if err := c.Nodes[1].RemovePitfall(t.Context(), first.PitfallID, "other", "ann", ""); nodetest.Code(err) != "pitfall_not_found" {
			t.Error(err)
		}
		if err := c.Nodes[1].RemovePitfall(t.Context(), first.PitfallID, "", "ann", "wrong"); err != nil {
			t.Error(err)
		}
		gets("a lease without it", api.TaskSpec{Action: "push", Target: "repo"}, func(got []api.Pitfall) bool { return got == nil })
		if list, err = c.Nodes[0].Pitfalls(t.Context(), api.PitfallFilter{FleetID: "default"}); err != nil || list.Count != 1 {
			t.Errorf("%+v, %v", list, err)
		}
	})
}

func TestInvalidPitfalls(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.Options{Nodes: 1, Shards: 2}).Nodes[0]
		for _, bad := range []api.NewPitfall{
			{Tool: "git", Error: "x"}, {AgentID: "a", Error: "x"}, {AgentID: "a", Tool: "git", Error: " "}, {AgentID: "a", Tool: "g\nt", Error: "x"},
			{AgentID: "a", Tool: "git", Error: strings.Repeat("x", 1025)}, {AgentID: "a", Tool: "git", Error: "x\xff"}, {AgentID: "a", Tool: "git", Error: "x", Capability: "push"},
		} {
			if _, err := n.ReportPitfall(t.Context(), bad); nodetest.Code(err) != "invalid_pitfall" {
				t.Errorf("%+v: %v", bad, err)
			}
		}
	})
}
