package guarantees_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// The example rule pack refuses, holds, raises and allows tasks on three nodes. The audit log
// records each decision with the pack's version.
func TestCompliance(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		ctx := t.Context()
		a, b := c.Nodes[0], c.Nodes[1]
		if _, err := a.PutPack(ctx, api.PackText{Text: "pack: x"}); nodetest.Code(err) != "rule_pack_invalid" {
			t.Errorf("invalid pack: %v", err)
		}
		p, err := a.PutPack(ctx, api.PackText{Text: string(node.ExamplePack()), By: "alice"})
		if err != nil || p.Name != "gdpr-basics@1.1.0" || p.RuleCount != 6 {
			t.Fatalf("%+v, %v", p, err)
		}
		if _, err := b.PutPack(ctx, api.PackText{Text: string(node.ExamplePack()) + "\n# changed\n"}); nodetest.Code(err) != "rule_pack_version_exists" {
			t.Errorf("the same version with another text: %v", err)
		}
		if _, err := b.BindFleet(ctx, api.FleetPacks{FleetID: "eu", Packs: []string{"gdpr-basics@9"}}); nodetest.Code(err) != "rule_pack_not_found" {
			t.Errorf("an unknown pack: %v", err)
		}
		if _, err := b.BindFleet(ctx, api.FleetPacks{FleetID: "eu", Packs: []string{p.Name}, By: "alice"}); err != nil {
			t.Fatal(err)
		}
		if err := a.RemovePack(ctx, p.Name, "alice"); nodetest.Code(err) != "rule_pack_bound" {
			t.Errorf("removing a bound pack: %v", err)
		}
		g := &governedFleet{c}
		g.checkDecisions(a, b)
		g.checkRecords(a)
		g.checkReplays(a)
		if _, err := a.BindFleet(ctx, api.FleetPacks{FleetID: "eu"}); err != nil {
			t.Error(err)
		}
		if err := a.RemovePack(ctx, p.Name, "alice"); err != nil {
			t.Error(err)
		}
		g.checkReplacedPack()
	})
}

// checkReplacedPack replaces a pack version with different text, which has a BOM and CRLF line ends. Every
// node must use the new text.
func (c *governedFleet) checkReplacedPack() {
	c.T().Helper()
	ctx := c.T().Context()
	for _, limit := range []int{100, 5} {
		text := fmt.Sprintf("\uFEFF# limits\r\npack: limits\r\nversion: 1.10\r\nrules:\r\n  - id: small\r\n    trigger: {verbs: [\"export:*\"]}\r\n"+
			"    validations: [{field: input.count, less_than: %d}]\r\n    message: not so many\r\n", limit)
		p, err := c.Nodes[0].PutPack(ctx, api.PackText{Text: text, By: "alice"})
		if err != nil || p.Name != "limits@1.10" {
			c.T().Fatal(p.Name, err)
		}
		for _, n := range c.Nodes {
			d, err := n.ValidateCompliance(ctx, api.ComplianceRequest{Packs: []string{p.Name}, Task: api.TaskSpec{Action: "export", Target: "people", Input: []byte(`{"count":50}`)}})
			if want := map[int]string{100: "allow", 5: "refuse"}[limit]; err != nil || d.Decision != want || d.Packs[0] != p.Name {
				c.T().Errorf("%s, less than %d: %+v, %v", n.ID, limit, d, err)
			}
		}
		if err := c.Nodes[1].RemovePack(ctx, p.Name, "alice"); err != nil {
			c.T().Fatal(err)
		}
	}
}

// governedFleet is a cluster whose fleet eu is bound to the example pack.
type governedFleet struct{ *nodetest.Cluster }

func (c *governedFleet) verdict(n *nodetest.Node, fleet, verb, input string, change func(*api.TaskSpec)) api.SubmitVerdict {
	c.T().Helper()
	action, target, _ := strings.Cut(verb, ":")
	spec := api.TaskSpec{FleetID: fleet, Action: action, Target: target, Input: []byte(input), Compliance: []byte(`{"data_classification":"personal"}`)}
	if change != nil {
		change(&spec)
	}
	v, err := n.Submit(c.T().Context(), []api.TaskSpec{spec}, "bob")
	if err != nil {
		c.T().Fatal(err)
	}
	return v[0]
}

// checkDecisions checks each kind of decision.
func (c *governedFleet) checkDecisions(a, b *nodetest.Node) {
	t, ctx := c.T(), c.T().Context()
	c.Eventually("the binding reaches every node", func() error {
		for _, n := range c.Nodes {
			if v := c.verdict(n, "eu", "export:crm", `{}`, nil); v.Error == nil || v.Error.Code != "rule_violated" || !strings.Contains(v.Error.Detail, "export-lawful-basis (gdpr-basics@1.1.0)") {
				return v.Error
			}
		}
		return nil
	})
	if v := c.verdict(a, "us", "export:crm", `{}`, nil); v.Error != nil || v.State != "ready" {
		t.Errorf("a fleet without packs: %+v", v)
	}
	held := c.verdict(b, "eu", "export:crm", `{"legal_basis":"contract","destination_region":"US","record_count":1}`, nil)
	if held.Error != nil || held.State != "awaiting_approval" {
		t.Errorf("an export abroad: %+v", held)
	}
	if v := c.verdict(b, "eu", "export:crm", `{"legal_basis":"contract","destination_region":"EU","record_count":1}`, nil); v.Error != nil || v.State != "ready" {
		t.Errorf("an export inside the EEA: %+v", v)
	}
	erase := `{"subject_ref":"s1","request_id":"r1"}`
	if v := c.verdict(b, "eu", "erase:crm", erase, nil); v.Error == nil || v.Error.Code != "idempotency_key_missing" || !strings.Contains(v.Error.Detail, "erasure-happens-once") {
		t.Errorf("an erasure that can't be raised: %+v", v)
	}
	raised := c.verdict(b, "eu", "erase:crm", erase, func(s *api.TaskSpec) {
		s.IdempotencyKey, s.Verify = "erase s1", []byte(`{"action":"check","target":"crm"}`)
	})
	if raised.Error != nil {
		t.Fatalf("an erasure that is raised: %+v", raised)
	}
	if x, err := b.Task(ctx, raised.TaskID, 0); err != nil || x.Guarantee != "exactly_once" {
		t.Errorf("it is %s, %v", x.Guarantee, err)
	}
	d, err := a.ValidateCompliance(ctx, api.ComplianceRequest{Task: api.TaskSpec{FleetID: "eu", Action: "export", Target: "crm", Compliance: []byte(`{"data_classification":"special_category"}`)}})
	if err != nil || d.Decision != "refuse" || d.Approvers != 2 || len(d.Violations) != 4 {
		t.Errorf("validate: %+v, %v", d, err)
	}
	approval := d.Controls[slices.IndexFunc(d.Controls, func(x api.Control) bool { return x.Control == "approval" })]
	if !slices.ContainsFunc(d.Violations, func(v api.RuleViolation) bool {
		return v.Effect == "require_approval" && strings.Contains(approval.Detail, "rule "+v.Rule+" ")
	}) {
		t.Errorf("the approval names no rule that requires it: %s", approval.Detail)
	}
}

// checkRecords checks that the audit log has each decision with the pack's version.
func (c *governedFleet) checkRecords(a *nodetest.Node) {
	t, ctx := c.T(), c.T().Context()
	got := map[string]int{}
	for shard := 1; shard <= 2; shard++ {
		page, err := a.Audit(ctx, api.AuditFilter{Verb: "compliance", Shard: shard, Limit: 1000})
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range page.Records {
			got[r.Code]++
			if r.RulePack != "gdpr-basics@1.1.0" || r.Classification != "personal" || r.Actor != "bob" {
				t.Errorf("record %+v", r)
			}
		}
	}
	if got["compliance_refused"] < 3 || got[""]+got["ok"] < 3 {
		t.Errorf("decisions recorded: %v", got)
	}
}

// checkReplays checks that a request from before the fleet had rules is replayed without a new
// decision, while a new request is refused.
func (c *governedFleet) checkReplays(n *nodetest.Node) {
	c.T().Helper()
	keyed := func(key string) func(*api.TaskSpec) {
		return func(s *api.TaskSpec) { s.IdempotencyKey = key }
	}
	act := api.ActionRequest{AgentID: "w", TaskSpec: api.TaskSpec{FleetID: "late", Action: "export", Target: "crm", IdempotencyKey: "k2",
		Compliance: []byte(`{"data_classification":"personal"}`)}}
	first := c.verdict(n, "late", "export:crm", `{}`, keyed("k1"))
	goes := n.ExpectDecision(act, api.DecisionGo)
	if _, err := n.BindFleet(c.T().Context(), api.FleetPacks{FleetID: "late", Packs: []string{"gdpr-basics@1.1.0"}}); err != nil {
		c.T().Fatal(err)
	}
	c.Eventually("the rules to apply on this node", func() error { // without a key, which would be replayed
		v, err := n.Submit(c.T().Context(), []api.TaskSpec{{FleetID: "late", Action: "export", Target: "crm", Input: []byte(`{}`), Compliance: act.Compliance}}, "carol")
		if err == nil && v[0].Error == nil {
			err = fmt.Errorf("%+v", v)
		}
		return err
	})
	if v := c.verdict(n, "late", "export:crm", `{}`, keyed("k1")); v.Error != nil || !v.Replayed || v.TaskID != first.TaskID {
		c.T().Errorf("a known key: %+v, was %+v", v, first)
	}
	if v := c.verdict(n, "late", "export:crm", `{"other":1}`, keyed("k1")); v.Error == nil || v.Error.Code != "idempotency_key_reused" {
		c.T().Errorf("a known key, another request: %+v", v)
	}
	if v := n.ExpectDecision(act, api.DecisionGo); v.Epoch != goes.Epoch || !v.Replayed {
		c.T().Errorf("an action declared again: %+v, was %+v", v, goes)
	}
	for _, m := range c.Nodes { // the shard leaders have applied it
		p, err := m.Audit(c.T().Context(), api.AuditFilter{Verb: "compliance", FleetID: "late", Shard: -1, Limit: 1000})
		if err != nil {
			c.T().Fatal(err)
		}
		for _, r := range p.Records {
			if r.Actor != "carol" {
				c.T().Errorf("a decision recorded about a known key: %+v", r)
			}
		}
	}
	if _, err := n.BindFleet(c.T().Context(), api.FleetPacks{FleetID: "late"}); err != nil {
		c.T().Error(err)
	}
}
