package compliance

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
)

const newer = `
pack: newer
version: 2
rules:
  - {id: ticket, trigger: {verbs: ["deploy:*"]}, validations: [{field: input.ticket, exists: true}], message: m}
  - {id: where, trigger: {verbs: ["deploy:*"]}, validations: [{field: input.region, in: [eu, uk]}], message: m}
  - {id: person, trigger: {verbs: ["deploy:*"]}, validations: [{cel: task.approvers >= 1}], on_violation: require_approval, message: m}
  - {id: size, trigger: {verbs: ["export:*"]}, validations: [{field: input.rows, less_than: 10}], message: m}
  - {id: named, trigger: {verbs: ["export:*"]}, validations: [{cel: 'task.target != "crm" || has(task.input.why)'}], message: m}
`

// Replay decides from recorded data and reports missing data.
func TestReplay(t *testing.T) {
	asked, err := Parse([]byte(strings.Replace(newer, "pack: newer", "pack: asked", 1)))
	if err != nil {
		t.Fatal(err)
	}
	seen := func(action, input string) string { // as a ruling of that pack records it
		d, err := Evaluate([]*Pack{asked}, &Intent{Action: action, Target: "web", Input: json.RawMessage(input), Recorded: true})
		if err != nil {
			t.Fatal(err)
		}
		return Seen(d.Seen)
	}
	for i, c := range []struct {
		action, target, seen, to string
		code                     string
		want                     string
	}{
		{"read", "web", "", "ready", "", "allow allow"},
		{"deploy", "web", "", "ready", "", "allow unknown ticket input.ticket"},
		{"deploy", "web", seen("deploy", `{"ticket":"T1","region":"eu"}`), "ready", "", "allow require_approval person"},
		{"deploy", "web", seen("deploy", `{"ticket":"T1","region":"eu"}`), "awaiting_approval", "", "require_approval require_approval"},
		{"deploy", "web", strings.ReplaceAll(seen("deploy", `{"ticket":"T1","region":"eu"}`), "approvers", "other"), "awaiting_approval", "", "require_approval require_approval"}, // it needs an approval in any case
		{"deploy", "web", seen("deploy", `{"ticket":"T1","region":"us"}`), "ready", "", "allow unknown where input.region"},
		{"deploy", "web", seen("deploy", `{"region":"eu"}`), "", "compliance_refused", "refuse refuse"},
		{"export", "web", seen("export", `{"rows":1}`), "ready", "", "allow unknown size input.rows"},
		{"export", "crm", "input.rows none", "ready", "", "allow refuse size"},
	} {
		r, err := NewReplayer([]byte(newer))
		if err != nil {
			t.Fatal(err)
		}
		id := fmt.Sprint("t", i)
		if c.seen != "" || c.code != "" {
			r.Add(&api.Record{Verb: "compliance", TaskID: id, Action: c.action, Target: c.target, Evidence: c.seen, Code: c.code, Detail: "allowed by 1 rules"})
		}
		if c.to != "" {
			r.Add(&api.Record{Verb: "submit", TaskID: id, Action: c.action, Target: c.target, To: c.to})
		}
		r.Add(&api.Record{Verb: "compliance", TaskID: id, Action: c.action, Target: c.target, Detail: RecheckPrefix + "allowed by 1 rules"})
		r.Add(&api.Record{Verb: "complete", TaskID: id, From: "ready", To: "completed"})
		d := r.Differences()
		if len(d) != 1 || d[0].Count != 1 || d[0].Task != id || strings.TrimSpace(strings.Join([]string{d[0].Then, d[0].Now, d[0].Rule, d[0].Unknown}, " ")) != c.want {
			t.Errorf("%d, %s with %q: %+v, want %s", i, c.action, c.seen, d, c.want)
		}
	}
	if _, err := NewReplayer([]byte("pack: x")); err == nil {
		t.Error("a pack with mistakes is taken")
	}
}
