package compliance

import (
	"fmt"
	"strings"
	"testing"
)

func TestRulesApplyToQualifiedActions(t *testing.T) {
	const never = `{field: target, equals: none}`
	for _, x := range []struct {
		trigger, validation, action string
		refused                     bool
	}{
		{"deploy:*", never, "deploy@small", true},
		{"deploy:*", never, "deployer@small", false},
		{"deploy@small:*", never, "deploy@small@gpu", true},
		{"deploy@small:*", never, "deploy", false},
		{"*ploy:w*b", never, "deploy@small", true},
		{"*ploy:w*b", never, "deployer", false},
		{"deploy@small:*", never, "deploy@large", false},
		{"*:*", `{field: action, not_in: [deploy, write@small]}`, "deploy@small", true},
		{"*:*", `{field: action, not_in: [deploy@small]}`, "deploy@small", true},
		{"*:*", `{cel: 'task.verb != "deploy:web"'}`, "deploy@small", true},
		{"*:*", `{field: action, in: [deploy@small]}`, "deploy@small", false},
		{"*:*", `{cel: 'task.action.endsWith("@small")'}`, "deploy@small", false},
	} {
		p, err := Parse(fmt.Appendf(nil, "pack: p\nversion: 1\ntitle: t\nrules:\n- {id: r, title: t, message: m, on_violation: refuse, trigger: {verbs: [%q]}, validations: [%s]}", x.trigger, x.validation))
		if err != nil {
			t.Fatal(err)
		}
		d, err := Evaluate([]*Pack{p}, &Intent{Action: x.action, Target: "web"})
		replayed := p.Replay(&Past{Action: x.action, Target: "web"})
		if err != nil || d.Refused != x.refused || (replayed.Effect == Refuse) != x.refused {
			t.Errorf("%+v: refused %t, replay %+v, error %v", x, d.Refused, replayed, err)
		}
	}
}

func TestManifestAutoApprovesOnlyTheListedSpelling(t *testing.T) {
	p, err := Parse([]byte(clinicFleet))
	if err != nil {
		t.Fatal(err)
	}
	for action, want := range map[string]int{"deploy": 0, "deploy@small": 2} {
		d, err := Evaluate([]*Pack{p}, &Intent{Action: action, Target: "web", Classification: "public"})
		if err != nil || d.Approvers != want || (d.Free != "") != (want == 0) {
			t.Errorf("%s: %+v, %v", action, d, err)
		}
	}
}

func TestStoredAutoApprovalDoesNotWiden(t *testing.T) {
	for entry, applies := range map[string]bool{"dep*:w*": true, "*ploy": false, "deploy:w*b": false} {
		text := []byte(strings.Replace(clinicFleet, `"auto_approve": [{"action": "deploy"`, `"auto_approve": [{"action": "`+entry+`"`, 1))
		if _, err := Parse(text); (err == nil) != applies {
			t.Errorf("%s as new input: %v", entry, err)
		}
		p, err := Stored("m@1", text)
		if err != nil {
			t.Fatal(err)
		}
		d, err := Evaluate([]*Pack{p}, &Intent{Action: "deploy", Target: "web", Classification: "public"})
		if err != nil || (d.Approvers == 0) != applies || (len(p.IgnoredApprovals()) == 0) != applies {
			t.Errorf("%s: %+v, ignored %q, %v", entry, d, p.IgnoredApprovals(), err)
		}
	}
}
