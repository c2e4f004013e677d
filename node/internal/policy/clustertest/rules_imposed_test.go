//go:build integration

package clustertest_test

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/policy/compliance"
)

func putExample(c *nodetest.Cluster, id string) string {
	c.T().Helper()
	p, err := c.Nodes[0].PutPack(c.T().Context(), api.PackText{Text: string(compliance.Examples()[id])})
	if err != nil {
		c.T().Fatal(err)
	}
	return p.Name
}

// A fleet's admin can add restrictions, but cannot weaken those of the cluster's administrators.
func TestFleetAdminCannotWeakenSettings(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		own := c.Token(api.NewToken{Name: "pat", Roles: []string{api.RoleAdmin}, FleetID: "pay"})
		expect := func(want int, token, request, body string) {
			t.Helper()
			method, path, _ := strings.Cut(request, " ")
			if status, response := c.Nodes[0].Fetch(method, path, token, body); status != want {
				t.Errorf("%s %s: %d %s, want %d", request, body, status, response, want)
			}
		}
		for setting, v := range map[string]struct{ weak, strict string }{
			"autonomy":         {`{"tier":"learning"}`, `{"tier":"trusted"}`},
			"certification":    {`{"demands":[{"capability":"x:y","tier":"ready"}]}`, `{"demands":[{"capability":"deploy:*","tier":"certified"}]}`},
			"record-retention": {`{"records_ms":60000}`, `{"records_ms":600000}`},
		} {
			path := " /v1/fleets/pay/" + setting
			expect(200, own, "PUT"+path, v.weak)
			expect(200, c.AdminToken, "PUT"+path, v.strict)
			expect(403, own, "PUT"+path, v.weak)
			expect(403, own, "DELETE"+path, "")
			expect(204, c.AdminToken, "DELETE"+path, "")
			expect(200, c.AdminToken, "PUT /v1/fleets/*/"+setting, v.strict)
			expect(403, own, "PUT"+path, v.weak)
			expect(200, own, "PUT"+path, v.strict)
		}

		gdpr, dtac := putExample(c, "gdpr-basics"), putExample(c, "dtac-basics")
		expect(200, c.AdminToken, "PUT /v1/fleets/pay", `{"pinned_packs":["`+gdpr+`"]}`)
		expect(200, own, "POST /v1/compliance/fleets/pay", `{"packs":["`+dtac+`"]}`)
		erase := `{"action":"erase","target":"x","compliance":{"data_classification":"clinical"}}`
		if status, response := c.Nodes[0].Fetch("POST", "/v1/tasks", own, erase); !strings.Contains(response, "rule_violated") {
			t.Errorf("a class of the fleet's own pack passes the pinned one: %d %s", status, response)
		}
	})
}

// A pack that differs from the stored one only in its line endings is the same pack.
func TestPackWithWindowsLineEndings(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		name, text := putExample(c, "soc2-basics"), string(compliance.Examples()["soc2-basics"])
		if p, err := c.Nodes[0].PutPack(t.Context(), api.PackText{Text: strings.ReplaceAll(text, "\n", "\r\n")}); err != nil || p.Name != name {
			t.Errorf("%+v, %v", p, err)
		}
	})
}

// A node that missed a new binding does not allow an action that the binding forbids.
func TestLaggingNodeAllowsNoForbiddenAction(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		ctx, pack := t.Context(), putExample(c, "soc2-basics")
		control, behind := c.Leader(0), c.Follower(0)
		tasks := c.Running(control, behind)[0]
		c.TransferLeader(1, tasks)
		c.Cut(control.Host, behind.Host)
		if _, err := c.ClientOf(control).BindFleet(ctx, "default", []string{pack}, ""); err != nil {
			t.Fatal(err)
		}
		deploy := api.ActionRequest{AgentID: "a", TaskSpec: api.TaskSpec{Action: "deploy", Target: "web", IdempotencyKey: "k"}}
		if v, err := behind.Declare(ctx, []api.ActionRequest{deploy}, ""); err == nil && v[0].Decision != api.DecisionRefused {
			t.Errorf("the decision is %s", v[0].Decision)
		}
	})
}
