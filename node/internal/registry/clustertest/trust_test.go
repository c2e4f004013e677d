//go:build integration

package clustertest_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// If a fleet requires a trust tier, an agent below it gets only tasks that a person or the
// configuration approved.
func TestAutonomy(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2, Config: func(cfg *node.Config) { cfg.AutoApprove = []string{"vet:auto"} }}, func(t *testing.T, c *nodetest.Cluster) {
		n, ctx := c.Nodes[0], t.Context()
		n.MustRegister("new", "vet:*")
		n.MustRegister("ada", "vet:*")
		if _, err := n.SetAutonomy(ctx, api.Autonomy{FleetID: "prod", Tier: "reliably"}); nodetest.Code(err) != "unknown_tier" {
			t.Errorf("unknown tier: %v", err)
		}
		submit := func(fleet, target string) string {
			return n.MustSubmit(api.TaskSpec{FleetID: fleet, Action: "vet", Target: target})
		}
		gets := func(want string) api.Lease {
			t.Helper()
			got, err := n.Lease(ctx, api.LeaseRequest{AgentID: "new", Max: 1, WaitSeconds: map[bool]float64{true: 0, false: 60}[want == ""]})
			if err != nil || want == "" && len(got.Tasks) > 0 || want != "" && (len(got.Tasks) != 1 || got.Tasks[0].TaskID != want) {
				t.Fatalf("gets %+v, not %q, %v", got, want, err)
			}
			if want == "" {
				return api.Lease{}
			}
			n.MustSettle("new", got.Tasks[0], "complete")
			return got.Tasks[0]
		}
		early := submit("prod", "go") // queued before the fleet has an autonomy policy
		if _, err := n.SetAutonomy(ctx, api.Autonomy{FleetID: "prod", Tier: api.LevelTrusted, By: "ann"}); err != nil {
			t.Fatal(err)
		}
		c.Eventually("the autonomy policy to apply", func() error {
			if why, err := n.Why(ctx, early); err != nil || !strings.Contains(why.Summary, "is trusted, which fleet prod requires") {
				return fmt.Errorf("%+v, %v", why, err)
			}
			return nil
		})
		gets("")
		gets(submit("lab", "go"))
		gets(submit("prod", "auto"))
		if _, err := n.Approve(ctx, early, api.Judgement{By: "ada"}); nodetest.Code(err) != "not_an_approver" {
			t.Errorf("an agent approves: %v", err)
		}
		if _, err := n.Approve(ctx, early, api.Judgement{By: "ann"}); err != nil {
			t.Fatal(err)
		}
		gets(early)

		own, err := n.Declare(ctx, []api.ActionRequest{{AgentID: "new", TaskSpec: api.TaskSpec{FleetID: "prod", Action: "vet", Target: "own"}}}, "me")
		if err != nil || own[0].State != "awaiting_approval" {
			t.Errorf("the agent's own action: %+v, %v", own, err)
		}
		late := submit("prod", "go")
		gets("")
		if _, err := n.SetAutonomy(ctx, api.Autonomy{FleetID: "prod", Tier: api.LevelReliable}); err != nil { // the level of a new agent
			t.Fatal(err)
		}
		gets(late)
		if err := n.RemoveAutonomy(ctx, "prod", "ann"); err != nil {
			t.Fatal(err)
		}
		if a, err := n.Autonomy(ctx, "prod"); err != nil || a.Tier != "" {
			t.Errorf("%+v, %v", a, err)
		}
		gets(submit("prod", "go"))
	})
}
