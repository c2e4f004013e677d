//go:build integration

package clustertest_test

import (
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// clinicPack is a rule pack in the published WWA format.
const clinicPack = `
compliance_version: "1.0.0-draft"
regulation: "Clinic Rules"
version: "2.1"
domain: "healthcare"
rules:
  - id: "CR-1"
    name: "Records"
    severity: "critical"
    trigger: {events: ["data_modify"], data_classification: ["restricted"]}
    validation:
      - {field: "compliance.sign_off_required", operator: "equals", value: true, message: "a person signs"}
      - {field: "compliance.case_ref", operator: "exists", message: "a case is named"}
    evidence: [{type: "sign_off", description: "who signed"}]
`

// compliance binds a published pack to a fleet and queries it.
func (p publishedClient) compliance(n *nodetest.Node) {
	p.t.Helper()
	ctx := p.t.Context()
	if _, err := n.PutPack(ctx, api.PackText{Text: strings.Replace(clinicPack, "exists", "matches", 1)}); err == nil || !strings.Contains(err.Error(), `operator "matches"`) {
		p.t.Errorf("unknown operator: %v", err)
	}
	if _, err := n.PutPack(ctx, api.PackText{Text: clinicPack}); err != nil {
		p.t.Fatal(err)
	}
	if _, err := n.BindFleet(ctx, api.FleetPacks{FleetID: "ward", Packs: []string{"clinic-rules@2.1"}}); err != nil {
		p.t.Fatal(err)
	}
	for path, want := range map[string]int{"packs": 1, "applicable?fleet_id=ward": 1, "applicable?fleet_id=other": 0} {
		var names []string
		if p.n.FetchJSON("GET", "/wwa/v1/compliance/"+path, "", &names); len(names) != want || want > 0 && names[0] != "clinic-rules-v2.1" {
			p.t.Errorf("%s: %q", path, names)
		}
	}
	p.expectFields(p.request(200, "GET", "/v1/compliance/packs/clinic-rules-v2.1", ""), "regulation version=2.1 rules")
	p.expectFields(p.request(200, "POST", "/v1/compliance/validate", `{"regulation":"clinic","action":{"data_classification":"restricted","compliance":{"sign_off_required":true}}}`),
		"passed=false violations evidence_required")
	p.expectFields(p.request(200, "POST", "/v1/compliance/check-compliance", `{"regulation":"clinic-rules-v2.1","action":{"verb":"data_modify","data_classification":"restricted","compliance":{"sign_off_required":true,"case_ref":"c1"}}}`),
		"passed=true violations=[]")
	p.expectFields(p.request(404, "POST", "/v1/compliance/validate", `{"regulation":"unheard-of","action":{}}`), "detail")
	v, err := n.Submit(ctx, []api.TaskSpec{{FleetID: "ward", Action: "data_modify", Target: "notes", Input: []byte(`{"case_ref":"c1"}`), Compliance: []byte(`{"data_classification":"restricted"}`)}}, "bob")
	if err != nil || v[0].Error != nil || v[0].State != "awaiting_approval" {
		p.t.Errorf("want awaiting_approval: %+v, %v", v, err)
	}
	got := p.request(200, "POST", "/v1/compliance/evidence", `{"regulation":"clinic","fleet_id":"ward"}`)
	p.expectFields(got, "report ready_for_submission=true")
	if list, _ := got["evidence"].([]any); len(list) != 1 {
		p.t.Errorf("evidence: %v", got)
	}
	p.expectFields(p.request(422, "POST", "/v1/compliance/evidence", `{"period":"May"}`), "detail")
}
