package compliance

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
)

func mustParse(t *testing.T, text string) *Pack {
	t.Helper()
	if builtIn, ok := ExampleNamed(text); ok {
		text = string(builtIn)
	}
	p, err := Parse([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func decide(t *testing.T, in Intent, packs ...*Pack) Decision {
	t.Helper()
	d, err := Evaluate(packs, &in)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func TestDataClasses(t *testing.T) {
	const unknown, checked = "refused " + ClassRule, "refused export-lawful-basis approvers 1 warned export-volume"
	for _, c := range []struct{ packs, action, class, want string }{
		{"gdpr-basics", "export", " Personal ", checked},
		{"gdpr-basics", "EXPORT", "per\u200bsonal", checked},
		{"gdpr-basics", "export", "Special-Category", "refused export-lawful-basis approvers 2 warned export-volume"},
		{"gdpr-basics", "export", "", unknown},
		{"gdpr-basics", "export", "pii", unknown},
		{"gdpr-basics", "export", "Public", "allowed"},
		{"gdpr-basics", "read", "", "allowed"},
		{"gdpr-basics", "export", "high risk", unknown},
		{"gdpr-basics soc2-basics", "export", "personal", checked},
		{"soc2-basics", "Deploy", "", "refused change-is-documented approvers 1"},
		{"ai-act-records", "Act_On Match", "biometric", "refused system-is-named approvers 2"},
		{"gdpr-basics@1.0.0", "export", "PERSONAL", checked},
		{"gdpr-basics@1.0.0", "export", "persnoal", unknown},
		{"gdpr-basics@1.0.0", "export", "marketing", "allowed"},
		{"gdpr-basics@1.0.0", "export", "", "allowed"},
	} {
		var packs []*Pack
		for name := range strings.FieldsSeq(c.packs) {
			packs = append(packs, mustParse(t, name))
		}
		d := decide(t, Intent{Action: c.action, Target: "crm", Classification: c.class}, packs...)
		if got := outline(d); got != c.want || d.Refused && d.Triggered == 0 {
			t.Errorf("%+v: %s, %d rules triggered", c, got, d.Triggered)
		}
		if r := packs[0].Replay(&Past{Action: c.action, Target: "crm", Classification: c.class}); (r.Rule == ClassRule) != (c.want == unknown) {
			t.Errorf("%+v: replay %+v", c, r)
		}
	}
}

// In each case, want is a part of the violation's message or reason. It is empty if the task passes.
func TestMalformedFields(t *testing.T) {
	const (
		hold    = `{field: input.legal_hold, not_in: [true]}`
		country = `{field: input.country, not_in: [RU]}`
		ticket  = `{field: input.ticket, exists: true}`
		celNot  = `{cel: '!has(task.input.env) || !(task.input.env in ["prod"])'}`
		celHas  = `{cel: 'has(task.input.ticket)'}`
	)
	for _, c := range []struct{ validation, input, want string }{
		{hold, `{"legal_hold":"true"}`, "input.legal_hold is a string; want a boolean"},
		{hold, `{"legal_hold":1}`, "is a number; want a boolean"},
		{hold, `{"legalHold":true}`, `input has "legalHold"`},
		{hold, `{"legal_hodl":true}`, `input has "legal_hodl"`},
		{hold, `{"legal_hold":false,"Legal_Hold":true}`, "has both"},
		{hold, `{"legal_hold":true,"legal\u005fhold":false}`, "duplicate key"},
		{hold, `[{"legal_hold":true}]`, "input is a list; want an object"},
		{hold, `{"legal_basis":"a:\"b\\","urgent":true,"l":[{"a":{}}]}`, ""},
		{country, `{"country":["RU"]}`, "is a list; want a string"},
		{country, `{"country":" ru"}`, "forbidden value"},
		{country, `{"contry":"DE"}`, `input has "contry"`},
		{country, `{"nation":"RU"}`, "another field of input"},
		{country, `{"country":"DE","origin":"RU"}`, ""},
		{country + `, {field: input.county, exists: true}`, `{"county":"Kent"}`, ""},
		{`{field: input.to.country, not_in: [RU]}`, `{"to.country":"RU"}`, `input has "to.country"`},
		{`{field: input.to.country, not_in: [RU]}`, `{"To":{"country":"RU"}}`, `input has "To"`},
		{`{field: input.line1, exists: false}`, `{"line2":1}`, ""},
		{`{field: input.country, type: string, not_in: [RU]}`, `{}`, "is missing"},
		{ticket, `{"ticket":" "}`, "input.ticket is empty"},
		{ticket, `{"ticket":[]}`, "input.ticket is empty"},
		{`{field: input.ticket, type: string}`, `{"ticket":false}`, "is a boolean; want a string"},
		{`{field: input.ticket, type: list}`, `{"ticket":[1]}`, ""},
		{`{field: input.rows, less_than: 5}`, `{"rows":"1"}`, "is a string; want a number"},
		{`{field: input.region, in: [eu-west]}`, `{"region":"EU_West "}`, ""},
		{`{field: input.path, in: [tmp]}`, `{"path":"TMP"}`, "non-matching"},
		{celNot, `{"env":"dev"}`, ""},
		{celNot, `{}`, ""},
		{celNot, `{"env":"Prod"}`, "is false"},
		{celNot, `{"env":["prod"]}`, "input.env is a list; want a string"},
		{celNot, `{"ENV":"prod"}`, `input has "ENV"`},
		{celNot, `{"env":"prod","env":"dev"}`, "duplicate key"},
		{celHas, `{"ticket":""}`, "is false"},
		{celHas, `{"ticket":null}`, "is false"},
		{`{cel: 'has(task.input.ticket) == true'}`, `{"ticket":"T"}`, ""},
		{`{cel: '"ticket" in task.input'}`, `{"ticket":""}`, "is false"},
		{`{cel: '"a" in task.input.tags'}`, `{"tags":["a"]}`, ""},
		{`{cel: 'task.input["hold"] != true'}`, `{"hold":"true"}`, "want a boolean"},
		{`{cel: 'type(task.input.n) == string || task.input.n == 1'}`, `{"n":"x"}`, ""},
		{`{cel: 'task.input.region in ["EU"]'}`, `{"region":"eu"}`, ""},
		{`{cel: 'task.action != "do"'}`, `{}`, "is false"},
		{`{cel: '!task.verb.startsWith("do:")'}`, `{}`, "is false"},
		{`{cel: 'task.action.startsWith("D")'}`, `{}`, ""},
	} {
		d := decide(t, Intent{Action: "Do", Target: "it", Input: json.RawMessage(c.input)}, mustParse(t, fmt.Sprintf(oneRule, c.validation)))
		if d.Refused != (c.want != "") || d.Refused && !strings.Contains(d.Violations[0].Message+d.Violations[0].Why, c.want) {
			t.Errorf("%s on %s: %+v, want %q", c.validation, c.input, d.Violations, c.want)
		}
	}
}

func TestMalformedFieldIsExplainedAndNotReplayedAsValid(t *testing.T) {
	p := mustParse(t, "gdpr-basics@1.0.0")
	in := personal("erase", `{"subject_ref":"s","request_id":"r","legal_hold":"true"}`)
	in.Recorded, in.Guarantee = true, "exactly_once"
	d := decide(t, in, p)
	if !d.Refused || !strings.HasPrefix(d.Decisive().Message, "input.legal_hold is a string; want a boolean") {
		t.Fatalf("%+v", d)
	}
	r := p.Replay(&Past{Action: "erase", Target: "crm", Classification: "personal", Guarantee: in.Guarantee, Seen: ReadSeen(Seen(d.Seen))})
	if r.Unknown != "input.legal_hold" {
		t.Errorf("replay: %+v", r)
	}
}

func TestGrantNeedsItsReason(t *testing.T) {
	for description, refused := range map[string]bool{"": true, " ": true, "on call": false} {
		if d := decide(t, Intent{Action: "grant", Target: "root", Approvers: 1, Description: description}, mustParse(t, "soc2-basics")); d.Refused != refused {
			t.Errorf("%q: %+v", description, d)
		}
	}
}

func TestManifestChecksEveryField(t *testing.T) {
	open := strings.Replace(clinicFleet, `["uk", "eu"]`, `"*"`, 1)
	for _, c := range []struct{ pack, action, class, input, context, want string }{
		{clinicFleet, "read", "", `{"region":"uk","destination_region":"us"}`, ``, "refused region"},
		{clinicFleet, "read", "", `{"region":"uk"}`, `{"parameters":{"region":"us"}}`, "refused region"},
		{clinicFleet, "read", "", `{"destinationRegion":"us"}`, ``, "refused region"},
		{clinicFleet, "read", "", `{"region":" UK","destination_region":"eu"}`, ``, "allowed"},
		{clinicFleet, "read", "", `"some text"`, ``, "allowed"},
		{open, "read", "", `{"region":["us"]}`, ``, "refused region"},
		{open, "read", "", `{"region":"US-East-1"}`, ``, "refused region"},
		{open, "read", "", `{"region":"ca"}`, ``, "allowed"},
		{clinicFleet, "read", "phi", `{"region":"eu"}`, ``, "refused class-1-phi"},
		{clinicFleet, "read", "patient", `{"region":"eu"}`, ``, "refused " + ClassRule},
		{clinicFleet, "read", "internal", `{"region":"eu"}`, ``, "allowed"},
		{clinicFleet, "read", "restricted", `{"is_on_prem":true,"on_prem":false}`, ``, "refused class-restricted"},
		{clinicFleet, "spend", "", `{"cost_usd":0.02,"amount_usd":5000}`, ``, "approvers 1"},
		{clinicFleet, "spend", "", `{"cost_usd":0.02,"amount_usd":"5000"}`, ``, "approvers 1"},
		{clinicFleet, "spend", "", `{"cost_usd":-5000}`, ``, "approvers 1"},
		{clinicFleet, "spend", "", `{"cost_usd":1}`, `{"cost_usd":5000}`, "approvers 1"},
		{clinic, "read", "", `{"region":"uk","rows":1}`, `{"parameters":{"region":"us"}}`, "allowed warned CR-2"},
	} {
		d := decide(t, Intent{Action: c.action, Target: "x", Classification: c.class, Input: []byte(c.input), Context: []byte(c.context)}, mustParse(t, c.pack))
		if got := outline(d); got != c.want || d.Free != "" {
			t.Errorf("%s of %q with %s and %s: %s, waived by %q; want %s", c.action, c.class, c.input, c.context, got, d.Free, c.want)
		}
	}
}

func TestManifestWithoutEnabled(t *testing.T) {
	text := strings.Replace(clinicFleet, `"enabled": true, `, "", 1)
	p := mustParse(t, text)
	if d := decide(t, Intent{Action: "deploy", Target: "x"}, p); d.Approvers != 2 || !p.NeedsFormat3() {
		t.Errorf("the trigger is off: %+v", d)
	}
	if d := decide(t, Intent{Action: "deploy", Target: "x", Classification: "public"}, p); d.Approvers != 0 || d.Free != "" {
		t.Errorf("auto_approve must lift the trigger and nothing else: %+v", d)
	}
	if d := decide(t, Intent{Action: "deploy", Target: "x"}, mustParse(t, strings.Replace(clinicFleet, `"enabled": true`, `"enabled": false`, 1))); d.Approvers != 0 {
		t.Errorf("enabled is false: %+v", d)
	}
}

// Mistakes that earlier releases accepted are rejected in a new pack, and reported for a stored one.
func TestFlawsOfStoredPacks(t *testing.T) {
	for text, want := range map[string]string{
		fmt.Sprintf(oneRule, `{cel: '!has(task.inptu)'}`):                                                                         `a task has no field "inptu"`,
		strings.Replace(clinic, `"action.parameters.region", operator: "in"`, `"action.paramters.region", operator: "not_in"`, 1): `misspelling of "parameters"`,
		strings.Replace(clinic, `"exists", message: "a case"`, `"exists", value: "false"`, 1):                                     "without quotes",
		strings.Replace(clinicFleet, `"enabled": true, "triggers": [{"action": "deploy", `, `"triggers": [{`, 1):                  "trigger 1 has no action",
	} {
		if _, err := Parse([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %s", err, want)
		}
		if p, err := Stored("p@1", []byte(text)); err != nil || !strings.Contains(strings.Join(p.Warnings(), "\n"), want) {
			t.Errorf("stored: %v, want the warning %s", err, want)
		}
	}
}

func TestInvalidDeclarations(t *testing.T) {
	byClass := strings.Replace(fmt.Sprintf(oneRule, `{cel: "true"}`), `verbs: ["do:*"]`, "data_classification: [persnal]", 1)
	for text, want := range map[string]string{
		byClass + "data_classes: [personal]":                                  `"persnal" is not in data_classes`,
		byClass + "data_classes: [persnal, Persnal]":                          "listed twice",
		byClass + "data_classes: []":                                          "data_classes has 0 values",
		fmt.Sprintf(oneRule, `{field: input.a, type: text}`):                  "want one of string",
		fmt.Sprintf(oneRule, `{field: input.a, type: string, in: [1]}`):       "is compared with 1",
		fmt.Sprintf(oneRule, `{field: input.a, type: string, exists: false}`): "remove one of them",
	} {
		if _, err := Parse([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %s", err, want)
		}
	}
}

func TestVerdicts(t *testing.T) {
	var got []string
	for _, v := range decide(t, personal("export", `{"legal_basis":"consent"}`), example(t)).Verdicts {
		got = append(got, v.Outcome)
	}
	if want := []string{NotApplicable, NotApplicable, Passed, "require_approval", NotApplicable, "warn"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
