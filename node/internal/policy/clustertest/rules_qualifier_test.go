//go:build integration

package clustertest_test

import (
	"errors"
	"testing"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/policy"
)

func TestQualifierBypassesNoControl(t *testing.T) {
	options := nodetest.Options{Nodes: 1, Config: func(cfg *node.Config) {
		cfg.AutoApprove = []string{"pay@small:*", "send:*"}
		cfg.Policy = func(in policy.Intent) policy.Ruling {
			return policy.Ruling{Refuse: in.Action == "drop", Rule: "no-drop"}
		}
	}}
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		ctx := t.Context()
		m := c.Manifest("worker", "deploy:*", "write:*")
		m.Blueprint = "small"
		_, agentErr := c.Admin.Register(ctx, m)
		_, packErr := c.Admin.PutPack(ctx, "pack: p\nversion: 1\ntitle: t\nrules:\n- {id: r, title: t, message: m, on_violation: refuse, trigger: {verbs: ['migrate:*']}, validations: [{field: input.ticket, exists: true}]}", "")
		_, bindErr := c.Admin.BindFleet(ctx, "default", []string{"p@1"}, "")
		_, gateErr := c.Admin.PutGate(ctx, api.NamedGate{Name: "object", Capability: "write:*", Gate: api.Gate{Schema: []byte(`{"type":"object"}`)}})
		_, certErr := c.Admin.SetFleetCertification(ctx, api.FleetCertification{FleetID: "default", Demands: []api.TierDemand{{Capability: "deploy:*", Tier: "certified"}}})
		if err := errors.Join(agentErr, packErr, bindErr, gateErr, certErr); err != nil {
			t.Fatal(err)
		}
		for _, action := range []string{"migrate", "drop"} {
			_, plain := c.Admin.Submit(ctx, api.TaskSpec{Action: action, Target: "db"})
			_, qualified := c.Admin.Submit(ctx, api.TaskSpec{Action: action + "@small", Target: "db"})
			if plain == nil || nodetest.Code(qualified) != nodetest.Code(plain) {
				t.Errorf("%s: plain %v, qualified %v", action, plain, qualified)
			}
		}
		c.Submit(api.TaskSpec{Action: "deploy@small", Target: "web"})
		if got, err := c.Admin.Lease(ctx, api.LeaseRequest{AgentID: "worker", WaitSeconds: 2}); err != nil || len(got.Tasks) > 0 {
			t.Errorf("an uncertified agent got %v, %v", got, err)
		}
		c.Submit(api.TaskSpec{Action: "write@small", Target: "web"})
		if v := c.Settle("worker", c.Lease("worker"), api.Settlement{Verdict: api.VerdictComplete, Result: []byte("1")}); v.Reason == "" {
			t.Errorf("the gate was skipped: %+v", v)
		}
		if _, err := c.Admin.Submit(ctx, api.TaskSpec{Action: "write", Target: "web", Gate: []byte(`{"check":{"action":"\u0004deploy"}}`)}); err == nil {
			t.Error("a check may spell a scheduler guard")
		}
		tasks, listErr := c.Admin.Tasks(ctx, api.TaskFilter{Action: "deploy"})
		audit, auditErr := c.Admin.Audit(ctx, api.AuditFilter{Action: "deploy", Target: "web", Shard: -1})
		if len(tasks.Tasks) != 1 || len(audit.Records) == 0 {
			t.Errorf("the plain name finds %d tasks (%v) and %d records (%v)", len(tasks.Tasks), listErr, len(audit.Records), auditErr)
		}
		for action, approved := range map[string]bool{"pay@small": true, "pay": false, "pay@large": false, "send@small": false} {
			id := c.Submit(api.TaskSpec{Action: action, Target: "bank", Guarantee: "exactly_once", IdempotencyKey: action, Verify: []byte(`{"action":"check"}`)})
			if state := c.Task(id).State; (state == "ready") != approved {
				t.Errorf("%s is %s", action, state)
			}
		}
	})
}
