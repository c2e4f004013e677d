package compliance

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/internal/policy/expr"
)

func example(t testing.TB) *Pack {
	t.Helper()
	p, err := Parse(Example)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func personal(action, input string) Intent {
	return Intent{Fleet: "f", Action: action, Target: "crm", Guarantee: "at_least_once", Classification: "personal", Input: json.RawMessage(input)}
}

// If two rules require approval, the decision names the stricter one.
func TestDecisive(t *testing.T) {
	in := personal("export", `{"legal_basis":"consent","destination_region":"US","record_count":10}`)
	in.Classification = "special_category"
	d, err := Evaluate([]*Pack{example(t)}, &in)
	if err != nil || len(d.Violations) != 2 || d.Approvers != 2 || d.Decisive().Rule != "export-special-category" {
		t.Errorf("%+v, %v", d, err)
	}
}

// TestExample checks which intents the bundled pack allows and what it requires of the others.
func TestExample(t *testing.T) {
	p := example(t)
	with := func(in Intent, change func(*Intent)) Intent { change(&in); return in }
	for _, c := range []struct {
		name string
		in   Intent
		want string
	}{
		{"not about personal data", with(personal("erase", `{}`), func(in *Intent) { in.Classification = "public" }), "allowed"},
		{"another verb", personal("read", `{}`), "allowed"},
		{"erasure without a request", personal("erase", `{}`), "refused erasure-needs-request level exactly_once"},
		{"erasure under legal hold", personal("erase", `{"subject_ref":"s","request_id":"r","legal_hold":true}`), "refused erasure-needs-request level exactly_once"},
		{"erasure once only", personal("erase", `{"subject_ref":"s","request_id":"r"}`), "level exactly_once"},
		{"erasure as it should be", with(personal("erase", `{"subject_ref":"s","request_id":"r","legal_hold":false}`), func(in *Intent) { in.Guarantee = "exactly_once" }), "allowed"},
		{"export inside the EEA", personal("export", `{"legal_basis":"consent","destination_region":"EEA","record_count":10}`), "allowed"},
		{"export without a basis", personal("export", `{"destination_region":"EU","record_count":10}`), "refused export-lawful-basis"},
		{"export abroad", personal("export", `{"legal_basis":"contract","destination_region":"US","record_count":10}`), "approvers 1"},
		{"export abroad, approval asked for", with(personal("export", `{"legal_basis":"contract","destination_region":"US","record_count":10}`), func(in *Intent) { in.Approvers = 1 }), "allowed"},
		{"special category", with(personal("export", `{"legal_basis":"consent","destination_region":"EU","record_count":10}`), func(in *Intent) { in.Classification = "special_category" }), "approvers 2"},
		{"large export", personal("export", `{"legal_basis":"consent","destination_region":"EU","record_count":200000}`), "allowed warned export-volume"},
		{"region of another type", personal("export", `{"legal_basis":"consent","destination_region":7,"record_count":10}`), "approvers 1"},
	} {
		t.Run(c.name, func(t *testing.T) {
			d, err := Evaluate([]*Pack{p}, &c.in)
			if err != nil {
				t.Fatal(err)
			}
			if got := outline(d); got != c.want {
				t.Errorf("got %q, want %q; violations %+v", got, c.want, d.Violations)
			}
		})
	}
}

func outline(d Decision) string {
	var out []string
	if d.Refused {
		out = append(out, "refused "+d.Decisive().Rule)
	}
	if d.Approvers > 0 {
		out = append(out, fmt.Sprintf("approvers %d", d.Approvers))
	}
	if d.Level != "" {
		out = append(out, "level "+d.Level)
	}
	if len(out) == 0 {
		out = append(out, "allowed")
	}
	for _, v := range d.Violations {
		if v.Effect == Warn {
			out = append(out, "warned "+v.Rule)
		}
	}
	return strings.Join(out, " ")
}

const oneRule = `
pack: p
version: 1
rules:
  - id: r
    trigger: {verbs: ["do:*"]}
    validations: [%s]
    message: m
`

// TestOperators applies each operator to every value type and to a missing value.
func TestOperators(t *testing.T) {
	for _, c := range []struct {
		validation, input string
		holds             bool
	}{
		{`{field: input.a, equals: x}`, `{"a":"x"}`, true},
		{`{field: input.a, equals: x}`, `{"a":"y"}`, false},
		{`{field: input.a, equals: x}`, `{}`, false},
		{`{field: input.a, equals: 1}`, `{"a":1.0}`, true},
		{`{field: input.a, equals: 1}`, `{"a":"1"}`, false},
		{`{field: input.a, equals: true}`, `{"a":true}`, true},
		{`{field: input.a, equals: false}`, `{"a":0}`, false},
		{`{field: input.a.b, exists: true}`, `{"a":{"b":0}}`, true},
		{`{field: input.a.b, exists: true}`, `{"a":{"b":null}}`, false},
		{`{field: input.a.b, exists: true}`, `{"a":[1]}`, false},
		{`{field: input.a.b, exists: false}`, `{"a":7}`, true},
		{`{field: input.a, in: [x, 2]}`, `{"a":2}`, true},
		{`{field: input.a, in: [x, 2]}`, `{"a":"2"}`, false},
		{`{field: input.a, in: []}`, `{"a":"2"}`, false},
		{`{field: input.a, not_in: [x]}`, `{"a":"y"}`, true},
		{`{field: input.a, not_in: [x]}`, `{"a":"x"}`, false},
		{`{field: input.a, not_in: [x]}`, `{}`, true},
		{`{field: input.a, greater_than: 3}`, `{"a":3.5}`, true},
		{`{field: input.a, greater_than: 3}`, `{"a":3}`, false},
		{`{field: input.a, greater_than: 3}`, `{"a":"4"}`, false},
		{`{field: input.a, less_than: 0}`, `{"a":-1}`, true},
		{`{field: input.a, less_than: 0}`, `{}`, false},
		{`{cel: 'task.input.a == "x" && task.verb == "do:it"'}`, `{"a":"x"}`, true},
		{`{cel: 'task.input.a == "x"'}`, `{}`, false},                        // no such key
		{`{cel: 'task.input.list.all(i, i < 5.0)'}`, `{"list":[1,2]}`, true}, // JSON numbers are doubles
	} {
		p, err := Parse(fmt.Appendf(nil, oneRule, c.validation))
		if err != nil {
			t.Errorf("%s: %v", c.validation, err)
			continue
		}
		d, err := Evaluate([]*Pack{p}, &Intent{Action: "do", Target: "it", Input: json.RawMessage(c.input)})
		if err != nil || d.Refused == c.holds {
			t.Errorf("%s on %s: refused %v, err %v; %+v", c.validation, c.input, d.Refused, err, d.Violations)
		}
	}
}

// An invalid pack is rejected with all its errors listed.
func TestMistakes(t *testing.T) {
	rule := func(fields string) string {
		return "pack: p\nversion: 1\nrules:\n  - " + strings.ReplaceAll(fields, "\n", "\n    ")
	}
	ok := "id: r\ntrigger: {verbs: [\"a:b\"]}\nmessage: m\n"
	for _, c := range []struct{ text, want string }{
		{"pack: [", "cannot parse"},
		{"# nothing yet\n", "the pack is empty"},
		{"version: 1.0.0\npack:\u00a0gdpr\n", "line 2, byte 6: U+00A0 looks like a space but is not one"},
		{"pack: p\nversion: 1\nrulez: []", "rulez"},
		{"pack: P\nversion: x\nrules: []", "want at most 64 lowercase letters"},
		{"pack: p\nversion: x\nrules: []", "want numbers and dots"},
		{"pack: p\nversion: 1\nrules: []", "0 rules"},
		{rule(ok), "0 validations"},
		{rule(ok + "validations: [{field: input.a, matches: x}]"), "matches"},
		{rule(ok + "validations: [{field: input.a}]"), "0 operators"},
		{rule(ok + "validations: [{field: input.a, exists: true, equals: 1}]"), "2 operators"},
		{rule(ok + "validations: [{field: inptu.a, exists: true}]"), "must begin with one of"},
		{rule(ok + "validations: [{field: verb.a, exists: true}]"), "must begin with one of"},
		{rule(ok + "validations: [{field: input.a, equals: [1]}]"), "compared with"},
		{rule(ok + "validations: [{cel: 'task.verb =='}]"), "cel"},
		{rule(ok + "validations: [{cel: '1 + 1'}]"), "want bool"},
		{rule(ok + "validations: [{cel: 'nothing.verb == 1'}]"), "undeclared reference"},
		{rule(ok + "validations: [{cel: 'true', field: verb}]"), "cannot be combined"},
		{rule(ok + "validations: [{cel: '" + strings.Repeat("x", expr.MaxBytes+1) + "'}]"), "the expression has"},
		{rule(ok + "validations: [{cel: '" + costly(7) + "'}]"), "on the smallest inputs"},
		{rule(ok + "validations: [{field: verb, exists: true}]\non_violation: explode"), "on_violation"},
		{rule(ok + "validations: [{field: verb, exists: true}]\nseverity: fatal"), "severity"},
		{rule(ok + "validations: [{field: verb, exists: true}]\nseverity: warning\non_violation: refuse"), "a warning has no effect"},
		{rule(ok + "validations: [{field: verb, exists: true}]\non_violation: raise_level\nlevel: best_effort"), "level"},
		{rule(ok + "validations: [{field: verb, exists: true}]\non_violation: require_approval\napprovers: 17"), "approvers 17"},
		{rule("id: r\ntrigger: {}\nmessage: m\nvalidations: [{field: verb, exists: true}]"), "set verbs"},
		{rule("id: r\ntrigger: {verbs: [ab]}\nmessage: m\nvalidations: [{field: verb, exists: true}]"), "action:target"},
		{rule("id: r\ntrigger: {verbs: [\"a: c\"]}\nmessage: m\nvalidations: [{field: verb, exists: true}]"), "matches nothing"},
		{rule("id: r\ntrigger: {verbs: [\"a:b\"]}\nvalidations: [{field: verb, exists: true}]"), "message"},
		{rule(ok+"validations: [{field: verb, exists: true}]") + "\n  - " + strings.ReplaceAll(ok+"validations: [{field: verb, exists: true}]", "\n", "\n    "), "used twice"},
		{strings.Repeat("#", MaxPackBytes+1), "at most"},
	} {
		_, err := Parse([]byte(c.text))
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%.120q: %v, want a mistake that says %q", c.text, err, c.want)
		}
	}
	_, err := Parse([]byte("pack: P\nversion: x\nrules:\n  - id: R\n    severity: fatal\n"))
	if n := strings.Count(fmt.Sprint(err), "\n") + 1; n < 6 {
		t.Errorf("%d mistakes named, want all: %v", n, err)
	}
}

// costly nests loops over a literal list of ten: 10^depth steps at least.
func costly(depth int) string {
	list := "[1,2,3,4,5,6,7,8,9,10]"
	expr := "true"
	for i := range depth {
		expr = fmt.Sprintf("%s.all(v%d, %s)", list, i, expr)
	}
	return expr
}

// An expression that exceeds the cost limit at run time is aborted and counts as a violation.
func TestCostAtRunTime(t *testing.T) {
	p, err := Parse(fmt.Appendf(nil, oneRule, `{cel: 'task.input.l.all(a, task.input.l.all(b, a + b >= 0.0))'}`))
	if err != nil {
		t.Fatal(err)
	}
	list := func(n int) json.RawMessage {
		return json.RawMessage(`{"l":[` + strings.TrimSuffix(strings.Repeat("1,", n), ",") + `]}`)
	}
	for n, refused := range map[int]bool{10: false, 2000: true} {
		d, err := Evaluate([]*Pack{p}, &Intent{Action: "do", Target: "it", Input: list(n)})
		if err != nil || d.Refused != refused {
			t.Errorf("a list of %d: refused %v, err %v", n, d.Refused, err)
		}
		if refused && !strings.Contains(d.Violations[0].Why, "cost limit") {
			t.Errorf("why: %s", d.Violations[0].Why)
		}
	}
}

// Violation reasons go into audit records, so they must not contain personal data.
func TestNothingPersonalIsShown(t *testing.T) {
	p, err := Parse(fmt.Appendf(nil, oneRule, `{field: input.name, in: [x]}`))
	if err != nil {
		t.Fatal(err)
	}
	d, err := Evaluate([]*Pack{p}, &Intent{Action: "do", Target: "it", Input: json.RawMessage(`{"name":"Erika Mustermann"}`)})
	if err != nil || !d.Refused {
		t.Fatal(d, err)
	}
	if b, _ := json.Marshal(d); strings.Contains(string(b), "Erika") {
		t.Errorf("%s", b)
	}
}

func TestBadIntent(t *testing.T) {
	if _, err := Evaluate([]*Pack{example(t)}, &Intent{Action: "erase", Target: "x", Classification: "personal", Input: json.RawMessage(`{`)}); err == nil {
		t.Error("an input that is no JSON was evaluated")
	}
}

func fields(p *Pack) string {
	b, _ := json.Marshal(p)
	return string(b)
}

// Versions are kept verbatim, and files saved on other platforms parse. Numbers that YAML would
// alter are reported.
func TestAsWritten(t *testing.T) {
	pack := func(version, rest string) string {
		return "pack: p\nversion: " + version + "\nrules:\n  - id: r\n    trigger: {verbs: [\"a:b\"]}\n    message: m\n    validations: [{field: input.a, " + rest + "}]\n"
	}
	for version, want := range map[string]string{"1.10": "p@1.10", "010": "p@010", "1.0.0": "p@1.0.0", `"1.10"`: "p@1.10", "2": "p@2"} {
		for _, text := range []string{pack(version, "less_than: 0.50"), strings.ReplaceAll(pack(version, "exists: True"), "\n", "\r\n")} {
			p, err := Parse([]byte(text))
			if err != nil || p.Name() != want {
				t.Errorf("%s: %v, want %s", version, err, want)
				continue
			}
			if s, err := Stored("p@1.1", []byte(text)); err != nil || s.Name() != "p@1.1" {
				t.Errorf("%s, stored under another name: %v", version, err)
			}
		}
	}
	for text, want := range map[string]string{
		pack("1", "equals: 010"):                           `line 7: equals: 010 may be parsed as octal: remove the leading zero, or write "010" for a string`,
		pack("1", "in: [1, 08]"):                           "line 7: in: 08 may be parsed as octal",
		pack("1", "exists: true") + "    title: 1.10":      `line 8: title: 1.10 is parsed as 1.1: write "1.10"`,
		pack("1", "exists: true") + "---\npack: q":         "line 9: a second document",
		pack("1", "exists: true") + "    evidence: [TRUE]": `evidence: TRUE is parsed as true`,
	} {
		if _, err := Parse([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s\n%v, want %q", text, err, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(Example)
	f.Add(fmt.Appendf(nil, oneRule, `{cel: 'true'}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		p, err := Parse(text)
		if err != nil {
			return
		}
		if s, err := Stored(p.Name(), text); err != nil || !reflect.DeepEqual(fields(s), fields(p)) {
			t.Fatalf("entered and stored: %v\n%s\n%s", err, fields(p), fields(s))
		}
		if _, err := Evaluate([]*Pack{p}, &Intent{Action: "do", Target: "it", Classification: "personal", Input: json.RawMessage(`{"a":[1,{"b":"c"}]}`)}); err != nil {
			t.Fatal(err)
		}
	})
}

func BenchmarkEvaluate(b *testing.B) {
	packs := []*Pack{example(b)}
	in := personal("export", `{"legal_basis":"consent","destination_region":"EEA","record_count":10}`)
	b.ReportAllocs()
	for b.Loop() {
		if _, err := Evaluate(packs, &in); err != nil {
			b.Fatal(err)
		}
	}
}

// Every bundled pack parses, and every rule cites its source.
func TestExamples(t *testing.T) {
	all := Examples()
	if len(all) < 4 {
		t.Errorf("%d packs", len(all))
	}
	for id, text := range all {
		p, err := Parse(text)
		if err != nil || p.ID != id || p.Regulation == "" || !strings.Contains(string(text), "no legal advice") {
			t.Errorf("%s: %v", id, err)
			continue
		}
		for _, r := range p.Rules {
			if r.Reference == "" {
				t.Errorf("%s: rule %s names no article", id, r.ID)
			}
		}
	}
}

func TestOperandsKeepTheirDigits(t *testing.T) {
	const long, next = "123456789012345678901", "123456789012345678902"
	native := func(s string) string { return fmt.Sprintf(oneRule, "{field: input.a, "+s+"}") }
	for _, c := range []struct{ pack, passes, fails string }{
		{native("less_than: 9007199254740993"), "9007199254740992", "9007199254740993"},
		{native("greater_than: " + long), next, long},
		{native("less_than: " + long), "1", `"1"`},
		{native("less_than: 0.10000000000000000001"), "0.1", "0.10000000000000000001"},
		{native("less_than: 1e6"), "999999", "1000000"},
		{native("less_than: .inf"), long, "true"},
		{native("in: [" + long + "]"), long, next},
		{native("equals: &n " + long), long, next},
		{native("not_in: [" + long + "]"), next, long},
		{native("type: string, not_in: [" + long + "]"), `"1"`, `"` + long + `"`},
		{native(`equals: "` + long + `"`), `"` + long + `"`, long},
		{"regulation: p\nversion: 1\nrules:\n- id: r\n  validation:\n  - field: input.a\n    operator: in\n    value:\n    - " + long, long, next},
	} {
		p, err := Parse([]byte(c.pack))
		if err != nil {
			t.Errorf("%s: %v", c.pack, err)
			continue
		}
		for value, want := range map[string]int{c.passes: 0, c.fails: 1} {
			d, err := Evaluate([]*Pack{p}, &Intent{Action: "do", Target: "it", Input: json.RawMessage(`{"a":` + value + "}")})
			if err != nil || len(d.Violations) != want {
				t.Errorf("%s\nwith %s: %+v, %v", c.pack, value, d.Violations, err)
			}
		}
	}
	if _, err := Parse([]byte(native("less_than: many"))); err == nil {
		t.Error("a word is accepted as a bound")
	}
}
