//go:build integration

package clustertest_test

import (
	"encoding/json"
	"io"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

const soc2 = "soc2-basics@1.1.0"

// site is a cluster in whose fleet prod one deploy was approved, one refused, and one ran while no pack was bound.
type site struct {
	*nodetest.Cluster
	keys                []string
	approved, unchecked string
}

func (s *site) must(_ any, err error) {
	s.T().Helper()
	if err != nil {
		s.T().Fatal(err)
	}
	time.Sleep(time.Second) // virtual time: each step gets its own second in the log
}

func (s *site) deploy(cl *client.Client, fleet, input string) string {
	s.T().Helper()
	v, _ := cl.Submit(s.T().Context(), api.TaskSpec{FleetID: fleet, Action: "deploy", Target: "web", Input: json.RawMessage(input)}) // it may be refused
	s.must(nil, nil)
	return v.TaskID
}

func (s *site) perform(id string) {
	s.Settle("deployer", s.Lease("deployer"), api.Settlement{Verdict: api.VerdictComplete, Result: json.RawMessage(`{"ok":true}`)})
	s.must(s.AwaitState(id, "completed"), nil)
}

func onSite(t *testing.T, test func(*testing.T, *site)) {
	nodetest.Run(t, nodetest.Options{Secure: true, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		s, ctx := &site{Cluster: c}, t.Context()
		text, _ := node.ExamplePackNamed(soc2)
		s.must(c.Admin.PutPack(ctx, string(text), ""))
		s.must(c.Admin.BindFleet(ctx, "prod", []string{soc2}, ""))
		m := c.Manifest("deployer", "deploy:web")
		m.FleetID, m.Dedicated = "prod", true // it must not take the task of payroll
		s.must(c.Admin.Register(ctx, m))
		bob := c.ClientIn("prod", "bob", api.RoleSubmitter)
		s.approved = s.deploy(bob, "prod", `{"change_ref":"CHG-1042","customer":"Maria Muster"}`)
		s.must(c.ClientIn("prod", "ann", api.RoleApprover).Approve(ctx, s.approved, api.Judgement{Reason: "Maria Muster agreed"}))
		s.perform(s.approved)
		s.deploy(bob, "prod", `{}`)
		s.must(c.Admin.BindFleet(ctx, "prod", nil, ""))
		s.unchecked = s.deploy(bob, "prod", `{}`)
		s.perform(s.unchecked)
		s.must(c.Admin.BindFleet(ctx, "prod", []string{soc2}, ""))
		s.must(c.Admin.PutGate(ctx, api.NamedGate{Name: "smoke", FleetID: "prod", Gate: api.Gate{Expression: "result.ok"}}))
		s.must(c.Admin.PutGate(ctx, api.NamedGate{Name: "payroll-gate", FleetID: "payroll", Gate: api.Gate{Expression: "result.ok"}}))
		s.deploy(c.Admin, "payroll", `{}`)
		keys, err := c.Admin.AuditText(ctx, "keys")
		s.keys, _ = proof.ReadKeys(string(keys))
		s.must(nil, err)
		test(t, s)
	})
}

func (s *site) report(cl *client.Client, r api.ReportRequest) string {
	s.T().Helper()
	body, err := cl.ComplianceReport(s.T().Context(), r)
	if err != nil {
		s.T().Fatal(err)
	}
	defer body.Close()
	b, err := io.ReadAll(body)
	s.must(nil, err)
	return string(b)
}

func (s *site) verify(report string) error {
	_, err := node.VerifyWholeComplianceReport(strings.NewReader(report), node.ComplianceVerifyOptions{Keys: s.keys})
	return err
}

// content is the part of a JSON report that the tests read.
type content struct {
	Title   string
	Actions []struct {
		Requester, Ticket, Outcome            string
		Agents, Approvers, Articles, Findings []string
	}
	Unchecked []struct {
		ID string `json:"task_id"`
	} `json:"actions_without_pack"`
	Gaps []struct {
		Fleet   string `json:"fleet_id"`
		Actions int
	} `json:"periods_without_pack"`
	Changes []struct{ Change string } `json:"rule_changes"`
}

func (s *site) content(cl *client.Client, r api.ReportRequest) (c content, text string) {
	s.T().Helper()
	r.Format = "json"
	text = s.report(cl, r)
	s.must(nil, json.Unmarshal([]byte(text), &c))
	return c, text
}

func TestReportIsComplete(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		c, text := s.content(s.Admin, api.ReportRequest{Regulation: "SOC 2 Type II"})
		if c.Title != "SOC 2" || len(c.Actions) != 2 || c.Actions[1].Outcome != "refused" || strings.Contains(text, "Muster") {
			t.Fatal(text)
		}
		a := c.Actions[0]
		if got := strings.Join(append([]string{a.Requester, a.Ticket, a.Outcome, strings.Join(a.Agents, ""), strings.Join(a.Approvers, ""), strings.Join(a.Articles, "")}, a.Findings...), "|"); got != "bob|CHG-1042|completed|deployer|ann|SOC 2 CC8.1" {
			t.Error(got)
		}
		ran := map[string]int{}
		for _, g := range c.Gaps {
			ran[g.Fleet] += g.Actions
		}
		if len(c.Unchecked) != 1 || c.Unchecked[0].ID != s.unchecked || len(c.Gaps) != 3 || ran["prod"] != 1 || ran["payroll"] != 1 || len(c.Changes) != 9 {
			t.Error(text)
		}

		own, text := s.content(s.ClientIn("prod", "carl", api.RoleAuditor), api.ReportRequest{})
		if len(own.Actions) != 2 || len(own.Unchecked) != 1 || len(own.Changes) != 9 || strings.Contains(text, "payroll") || s.verify(text) != nil {
			t.Errorf("of one fleet: %v: %s", s.verify(text), text)
		}
		if c, text := s.content(s.Admin, api.ReportRequest{Regulation: "CC6.3"}); len(c.Actions) != 0 {
			t.Errorf("an article without actions: %s", text)
		}
		for _, r := range []api.ReportRequest{{Regulation: "HIPAA"}, {Regulation: "SOC 2 CC8.2"}, {Regulation: "SOC 2 has no findings"}, {FleetID: "all is well"}} {
			_, err := s.Admin.ComplianceReport(t.Context(), r)
			if nodetest.Code(err) != "report_scope_unknown" || !strings.Contains(err.Error(), map[bool]string{true: "SOC 2 CC8.1", false: "prod"}[r.FleetID == ""]) {
				t.Errorf("%+v: %v", r, err)
			}
		}

		// A pinned pack applies too, so unbinding leaves no gap until the pin is removed.
		s.must(s.Admin.PutFleet(t.Context(), api.Fleet{FleetID: "prod", PinnedPacks: []string{soc2}}))
		s.must(s.Admin.BindFleet(t.Context(), "prod", nil, ""))
		before, _ := s.content(s.Admin, api.ReportRequest{FleetID: "prod"})
		s.must(s.Admin.PutFleet(t.Context(), api.Fleet{FleetID: "prod"}))
		if after, text := s.content(s.Admin, api.ReportRequest{FleetID: "prod"}); len(before.Gaps) != 2 || len(after.Gaps) != 3 || !strings.Contains(text, "Unpinned") {
			t.Errorf("%d gaps with the pin, then %s", len(before.Gaps), text)
		}
	})
}

func TestAnyEditFailsVerification(t *testing.T) {
	var foreign string
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(_ *testing.T, c *nodetest.Cluster) {
		foreign = (&site{Cluster: c}).report(c.Admin, api.ReportRequest{})
	})
	onSite(t, func(t *testing.T, s *site) {
		page := s.report(s.Admin, api.ReportRequest{Proofs: 10})
		data := s.report(s.Admin, api.ReportRequest{Format: "json"})
		_, evidence := s.Nodes[1].Fetch("POST", "/wwa/v1/compliance/evidence", s.AdminToken, `{"regulation":"soc2"}`)
		var decoded map[string]any
		s.must(nil, json.Unmarshal([]byte(evidence), &decoded))
		if list, _ := decoded["evidence"].([]any); len(list) != 2 || !strings.HasPrefix(decoded["report"].(string), "2 actions") {
			t.Errorf("each action counts once: %s", evidence)
		}
		saved, _ := json.MarshalIndent(decoded, "", "  ")
		for _, intact := range []string{page, strings.ReplaceAll(page, "\n", "\r\n"), data, evidence, string(saved)} {
			if err := s.verify(intact); err != nil {
				t.Fatalf("%v: %.300s", err, intact)
			}
		}
		without := func(pattern, report string) string { return regexp.MustCompile(pattern).ReplaceAllString(report, "") }
		seal := func(report string) string { return report[strings.LastIndex(report, "<!--"):] }
		edits := map[string]string{
			"deleted row": without(`<tr .*>refused<.*\n`, page), "appended text": page + "<p>All is well", "added style": strings.Replace(page, "<style>", "<style>tr{display:none}", 1),
			"no seal": without(`<!--.*\n`, page), "as version 1": strings.Replace(without(`<!--.*\n|<meta name="quorate-report.*\n`, page), "report 3", "report 1", 1),
			"another cluster's report": foreign, "another cluster's seal": strings.Replace(page, seal(page), seal(foreign), 1),
			"second seal": page + seal(page), "text in the seal": strings.TrimSuffix(page, " -->\n") + " -->well<!-- -->\n",
			"repeated member": strings.Replace(data, `"title"`, `"title":"x","title"`, 1), "no JSON seal": without(`,\n"seal":".*"`, data), "second value": data + "{}",
			"evidence": strings.Replace(evidence, "1 were rejected", "0 were rejected", 1),
		}
		for name, edited := range edits {
			if s.verify(edited) == nil {
				t.Errorf("%s: it passes", name)
			}
		}
		for _, report := range []string{page, data} {
			for i := 0; i < len(report); i += len(report) / 50 {
				if s.verify(report[:i]+string(report[i]^1)+report[i+1:]) == nil {
					t.Errorf("it passes with byte %d changed, after %q", i, report[max(i-40, 0):i])
				}
			}
		}
	})
}

func TestReportListsActionsUnderAWeakenedPack(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		const weak = `{pack: soc2-basics, version: 1.2.0, regulation: SOC 2, rules: [
  {id: x, regulation_ref: SOC 2 CC6.3, trigger: {verbs: ["grant:*"]}, validations: [{field: description, type: string}], message: m}]}`
		s.must(s.Admin.PutPack(t.Context(), weak, ""))
		s.must(s.Admin.BindFleet(t.Context(), "prod", []string{"soc2-basics@1.2.0"}, ""))
		s.perform(s.deploy(s.Admin, "prod", `{}`))
		s.must(s.Admin.Submit(t.Context(), api.TaskSpec{FleetID: "prod", Action: "summarize", Target: "web"})) // no version has a rule for it
		s.must(s.Admin.BindFleet(t.Context(), "prod", []string{soc2}, ""))
		s.deploy(s.Admin, "prod", `{"change_ref":"CHG-1002","branch":"CHG-1002"}`)
		for _, regulation := range []string{"SOC 2", "soc2-basics", ""} {
			c, text := s.content(s.Admin, api.ReportRequest{Regulation: regulation})
			if len(c.Actions) != 4 || len(c.Actions[2].Findings) != 1 || c.Actions[3].Ticket != "withheld" || !strings.Contains(text, `"selected_by_removed_pack":"`+soc2) {
				t.Errorf("%q: %s", regulation, text)
			}
		}
		if page := s.report(s.Admin, api.ReportRequest{Regulation: "SOC 2"}); !strings.Contains(page, "The removed pack "+soc2) || s.verify(page) != nil {
			t.Errorf("%v: %s", s.verify(page), page)
		}
	})
}
