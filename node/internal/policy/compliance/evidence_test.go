package compliance

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

const evidencePack = `
compliance_version: "1.0.0"
regulation: Care Code
version: "3.0"
rules:
  - id: CC-1
    validation: [{field: action.verb, operator: not_in, value: [purge]}]
    evidence: [{type: audit_log}, {type: sign_off}, {type: risk_ref}, {type: Test report}]
`

func evaluateContext(t *testing.T, pack, action, context string) Decision {
	t.Helper()
	p, err := Parse([]byte(pack))
	if err != nil {
		t.Fatal(err)
	}
	d, err := Evaluate([]*Pack{p}, &Intent{Action: action, Target: "notes", Context: json.RawMessage(context), Recorded: true})
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func TestDecisionRecordsEvidence(t *testing.T) {
	for context, want := range map[string]string{
		`{}`: "risk_ref=missing test_report=missing",
		`{"compliance":{"risk_ref":" ","test_report":false}}`:                        "risk_ref=missing test_report=missing",
		`{"risk_ref":"R-1001","test_report":"all 12 passed"}`:                        "risk_ref=R-1001 test_report=present",
		`{"compliance":{"risk_ref":"ATLAS-1","test_report_ref":"ATLAS-2"}}`:          "risk_ref=ATLAS-1 test_report=ATLAS-2 test_report_ref=ATLAS-2",
		`{"compliance":{"risk_ref":"ask Ann Lee","patient_ref":"P-77"}}`:             "patient_ref=withheld risk_ref=withheld test_report=missing",
		`{"compliance":{"risk_ref":"R-88231","patient_ref":"P-88231"}}`:              "patient_ref=withheld risk_ref=withheld test_report=missing",
		`{"customer":"c-88231","compliance":{"risk_ref":"R-88231","Ann Lee_ref":1}}`: "risk_ref=withheld test_report=missing",
	} {
		sent := evaluateContext(t, evidencePack, "read", context)
		wire := sent.Wire()
		d := wire.Decode()
		states := EvidenceOf(d.Evidence())
		var got []string
		for _, name := range slices.Sorted(maps.Keys(states)) {
			if name != SignOff {
				got = append(got, name+"="+states[name])
			}
		}
		if strings.Join(got, " ") != want || states[SignOff] != Required {
			t.Errorf("%s: got %v, want %s and a required sign-off", context, states, want)
		}
	}
}

func TestNativeRuleRecordsMissingEvidence(t *testing.T) {
	const pack = `{pack: p, version: "1", rules: [{id: r, trigger: {verbs: ["*:*"]}, validations: [{field: target, exists: true}], message: m,
  evidence: [context.plan, context.review]}]}`
	d := evaluateContext(t, pack, "read", `{"plan":"secret plan"}`)
	if got := d.MissingEvidence(); !slices.Equal(got, []string{"context.review"}) || strings.Contains(d.Evidence(), "secret") {
		t.Errorf("missing %v in %q, want context.review and no value", got, d.Evidence())
	}
}

func TestTruncatedEvidenceKeepsWhatIsMissing(t *testing.T) {
	references := map[string]string{}
	for i := range 100 {
		references[fmt.Sprintf("a%d_ref", i)] = strings.Repeat("x", 100)
	}
	context, _ := json.Marshal(map[string]any{"compliance": references})
	d := evaluateContext(t, evidencePack, "read", string(context))
	recorded := encodeEvidence(d.Supplied)
	if states := EvidenceOf(recorded); len(recorded) > maxEvidenceBytes || states["risk_ref"] != Missing || states["others"] != "omitted" {
		t.Errorf("got %q, want at most %d bytes with risk_ref missing and others omitted", recorded, maxEvidenceBytes)
	}
}

func TestEvidenceInRecordsOfEarlierReleases(t *testing.T) {
	risk := firstRuleNeeds(t)[1]
	for recorded, want := range map[string]string{
		"": "", "context.compliance.risk_ref none input.risk_ref present": Present, "context.compliance.risk_ref none": Missing,
	} {
		if got := risk.StateIn(recorded); got != want {
			t.Errorf("%q: state %q, want %q", recorded, got, want)
		}
	}
}

func firstRuleNeeds(t *testing.T) []Need {
	p, err := Parse([]byte(evidencePack))
	if err != nil {
		t.Fatal(err)
	}
	return p.Rules[0].Needs()
}

func TestPublishedVerbHasNoTarget(t *testing.T) {
	if d := evaluateContext(t, evidencePack, "purge", `{}`); !d.Refused {
		t.Error("purge passes the rule that forbids the verb purge")
	}
}

func TestUncoveredRegulations(t *testing.T) {
	parse := func(text string) *Pack {
		p, err := Parse([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	manifest := parse(`{manifest_id: gdpr, version: 1.0.0, audit_level: log, regulations: [
  {id: care-code-v3.0, mandatory: true}, {id: gdpr, jurisdiction: uk, mandatory: true}, {id: soc2}]}`)
	older := parse(strings.Replace(evidencePack, "3.0", "2.0", 1))
	european := parse(strings.Replace(evidencePack, "Care Code", "EU GDPR", 1))
	for want, packs := range map[string][]*Pack{
		"care-code-v3.0 gdpr": {manifest, older, european},
		"gdpr":                {parse(evidencePack), manifest},
		"":                    {manifest, parse(evidencePack), parse(string(Example))},
	} {
		var got []string
		for _, m := range Uncovered(packs) {
			got = append(got, m.Regulation)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("uncovered: %q, want %q", got, want)
		}
	}
}
