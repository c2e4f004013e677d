package compliance

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

const clinic = `compliance_version: "1.0.0-draft"
regulation: "Clinic Rules"
version: "2.1"
domain: "healthcare"
rules:
  - id: "CR-1"
    name: "Changes"
    description: "Changes of records are careful"
    severity: "critical"
    trigger:
      events: ["data_modify"]
      data_classification: ["restricted"]
    validation:
      - {field: "action.guarantee_level", operator: "equals", value: "atp-3", message: "once only"}
      - {field: "compliance.audit_trail_id", operator: "exists", message: "a trail"}
      - {field: "compliance.sign_off_required", operator: "equals", value: true, message: "a person signs"}
      - {field: "reversible", operator: "equals", value: true, message: "it can be undone"}
      - {field: "compliance.case_ref", operator: "exists", message: "a case"}
    evidence:
      - {type: "sign_off", description: "who signed"}
  - id: "CR-2"
    severity: "low"
    validation:
      - {field: "action.parameters.region", operator: "in", value: ["uk", "eu"], message: "in the UK or the EU"}
      - {field: "parameters.rows", operator: "less_than", value: 1000, message: "not so many"}
`

const clinicFleet = `{"compliance_manifest": {"manifest_id": "cm_1", "version": "1.1.0", "fleet_id": "ward", "generated_at": "2026-06-19T12:00:00Z", "audit_level": "hash",
 "data_sovereignty": {"allowed_regions": ["uk", "eu"], "forbidden_regions": ["us"], "data_classification_boundary":
   {"PHI": {"allowed_regions": ["uk"]}, "restricted": {"allowed_regions": ["uk"], "requires_on_prem": true}, "public": {"allowed_regions": "*", "requires_on_prem": false}}},
 "human_in_the_loop": {"enabled": true, "triggers": [{"action": "deploy", "required_approvers": 2, "timeout_seconds": 3600}, {"action": "spend", "threshold_usd": 100, "required_approvers": 1}],
   "auto_approve": [{"action": "deploy", "data_classification": ["public"]}, {"action": "spend", "max_cost_usd": 5.00}]},
 "regulations": [{"id": "cr-v2.1", "mandatory": true}]}}`

// Third-party packs and manifests are evaluated as written.
func TestPublished(t *testing.T) {
	for _, c := range []struct {
		pack string
		in   Intent
		want string
	}{
		{clinic, Intent{Action: "read", Classification: "restricted", Input: json.RawMessage(`{"region":"uk","rows":1}`)}, "allowed"},
		{clinic, Intent{Action: "read", Input: json.RawMessage(`{"region":"us","rows":1000}`)}, "warn CR-2, warn CR-2"},
		{clinic, Intent{Action: "data_modify", Classification: "restricted", Recorded: true, Reversible: true, Input: json.RawMessage(`{"region":"uk","rows":1}`), Context: json.RawMessage(`{"case_ref":"c"}`)},
			"raise_level CR-1, require_approval CR-1"},
		{clinic, Intent{Action: "data_modify", Classification: "restricted", Guarantee: "exactly_once", Approvers: 1, Context: json.RawMessage(`{"parameters":{"region":"uk","rows":1},"compliance":{"audit_trail_id":"a"}}`)},
			"refuse CR-1, refuse CR-1"},
		{clinicFleet, Intent{Action: "deploy", Target: "x"}, "require_approval people-1-deploy"},
		{clinicFleet, Intent{Action: "deploy", Target: "x", Classification: "public"}, "nobody is asked"},
		{clinicFleet, Intent{Action: "deploy", Target: "x", Approvers: 2, Input: json.RawMessage(`{"region":"US"}`)}, "refuse region"},
		{clinicFleet, Intent{Action: "read", Classification: "restricted", Input: json.RawMessage(`{"region":"eu","is_on_prem":true}`)}, "refuse class-restricted"},
		{clinicFleet, Intent{Action: "read", Classification: "restricted", Input: json.RawMessage(`{"is_on_prem":true}`)}, "allowed"},
		{clinicFleet, Intent{Action: "read", Classification: "PHI", Input: json.RawMessage(`{"region":"eu"}`)}, "refuse class-1-phi"},
		{clinicFleet, Intent{Action: "spend", Target: "x", Input: json.RawMessage(`{"cost_usd":99}`)}, "allowed"},
		{clinicFleet, Intent{Action: "spend", Target: "x", Input: json.RawMessage(`{"cost_usd":5}`)}, "nobody is asked"},
		{clinicFleet, Intent{Action: "spend", Target: "x"}, "require_approval people-2-spend"},
	} {
		p, err := Parse([]byte(c.pack))
		if err != nil {
			t.Fatal(err)
		}
		d, err := Evaluate([]*Pack{p}, &c.in)
		var got []string
		for _, v := range d.Violations {
			got = append(got, string(v.Effect)+" "+v.Rule)
		}
		if s := strings.Join(got, ", "); err != nil || s != c.want && !(s == "" && (c.want == "allowed" && d.Free == "" || c.want == "nobody is asked" && d.Free == "cm_1@1.1.0")) {
			t.Errorf("%s of %s by %s: %q, %+v, %v; want %s", c.in.Action, c.in.Classification, p.Name(), s, d, err, c.want)
		}
	}
}

// Errors name the unknown field or value.
func TestPublishedMistakes(t *testing.T) {
	for _, c := range []struct{ pack, old, with, want string }{
		{clinic, `operator: "in"`, `operator: "matches"`, `rule CR-2: field "action.parameters.region": unknown operator "matches"`},
		{clinic, `value: 1000`, `value: "many"`, "less_than needs a number"},
		{clinic, `severity: "low"`, `severity: "bad"`, `severity "bad"`},
		{clinic, `domain:`, `dominion:`, "dominion"},
		{clinic, `regulation: "Clinic Rules"`, `regulation: ""`, "want at most 64 lowercase letters"},
		{clinicFleet, `"hash"`, `"some"`, `audit_level "some"`},
		{clinicFleet, `"cm_1"`, `"c m"`, `pack "c m"`},
		{clinicFleet, `"action": "spend", "threshold`, `"threshold`, "trigger 2 has no action"},
		{clinicFleet, `["uk", "eu"]`, `[1]`, "region 1 is not a string"},
	} {
		if _, err := Parse([]byte(strings.Replace(c.pack, c.old, c.with, 1))); err == nil || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: %v, want %s", c.with, err, c.want)
		}
	}
}

// A regulation matches under each of its names.
func TestCovers(t *testing.T) {
	for asked, want := range map[string]bool{"dtac": true, "DTAC": true, "nhs-dtac-v2.1": true, "NHS DTAC": true, "dtac-v2.1": true, "": true, "dtac-v3": false, "gdpr": false} {
		if Covers("nhs-dtac@2.1", asked) != want {
			t.Errorf("%s: not %t", asked, want)
		}
	}
}
