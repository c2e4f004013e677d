//go:build integration

package clustertest_test

import (
	"os"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// The example in docs/govern/blueprints.md is a valid blueprint. Only agents that declare it get tasks
// that require it, and their results are listed with it.
func TestBlueprints(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		n, ctx := c.Nodes[0], t.Context()
		page, err := os.ReadFile("../../../../docs/govern/blueprints.md")
		if err != nil {
			t.Fatal(err)
		}
		_, rest, _ := strings.Cut(string(page), "```markdown\n")
		text, _, _ := strings.Cut(rest, "```")
		if s, err := n.SubmitBlueprint(ctx, text, "ann"); err != nil || s.ID != "small" {
			t.Fatalf("%+v %v", s, err)
		}
		if list, err := n.Blueprints(ctx, false); err != nil || list.Count != 0 {
			t.Errorf("unverified blueprint is listed: %+v %v", list, err)
		}
		if _, err := n.VerifyBlueprint(ctx, "small", "a machine", "ben"); err != nil {
			t.Fatal(err)
		}
		for _, bad := range []string{"../small", "a b", "Small"} {
			if _, err := n.Register(ctx, api.Manifest{AgentID: "w0", Blueprint: bad, Capabilities: []api.Capability{{Action: "write", Target: "*"}}}); nodetest.Code(err) != "invalid_manifest" {
				t.Errorf("%s: %v", bad, err)
			}
		}
		n.MustRegister("other", "write:*")
		if _, err := n.Register(ctx, api.Manifest{AgentID: "w1", Blueprint: "small", Capabilities: []api.Capability{{Action: "write", Target: "*"}}}); err != nil {
			t.Fatal(err)
		}
		id := n.MustSubmit(api.TaskSpec{Action: "write@small", Target: "summary"})
		if ls, err := n.Lease(ctx, api.LeaseRequest{AgentID: "other"}); err != nil || len(ls.Tasks) > 0 {
			t.Errorf("%+v %v", ls, err)
		}
		l := n.MustLease("w1")
		if l.TaskID != id {
			t.Errorf("%+v", l)
		}
		n.MustComplete("w1", l, `1`)
		list, err := n.Blueprints(ctx, false)
		if err != nil || list.Count != 1 || list.Blueprints[0].VerifiedBy != "ben" || *list.Blueprints[0].Measured != (api.BlueprintMeasure{Agents: 1, Completed: 1, Success: 1}) {
			t.Errorf("%+v %v", list, err)
		}
	})
}
