package compliance

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

const recordedPack = `
pack: pay
version: 2
rules:
  - {id: ticket, trigger: {verbs: ["pay:*"]}, validations: [{field: input.ticket, exists: true}], severity: warning, message: "no ticket; add one"}
  - {id: large, trigger: {verbs: ["pay:*"]}, validations: [{field: input.sum, less_than: 10}], on_violation: require_approval, message: "too large: ask"}
`

// storedDetail returns the detail of the record that a ledger writes for the decision about an input.
func storedDetail(t *testing.T, input string) (string, Decision) {
	t.Helper()
	pack, err := Parse([]byte(recordedPack))
	if err != nil {
		t.Fatal(err)
	}
	d, err := Evaluate([]*Pack{pack}, &Intent{Action: "pay", Target: "bill", Input: json.RawMessage(input)})
	if err != nil {
		t.Fatal(err)
	}
	var stored []byte
	tasks := ledger.NewTasks(1, nil, func(b []byte) { stored = slices.Clone(b) })
	ruled := &ledger.Ruled{ID: ledger.NewTaskID(1, 1000, 1), Guarantee: ledger.AtLeastOnce, Packs: "pay@2", Detail: RecheckPrefix + d.RecordDetail()}
	for i, c := range []ledger.Command{&ledger.AuditFormat{Version: ledger.AuditFormatNow}, ruled} {
		if o, _ := tasks.Apply(ledger.At{Index: uint64(i + 1)}, c.Append(nil), nil); o.Code != ledger.OK {
			t.Fatalf("%T: %+v, want it to succeed", c, o)
		}
	}
	record, err := ledger.DecodeRecord(stored)
	if err != nil {
		t.Fatal(err)
	}
	return record.Detail, d
}

func TestViolationsAreReadAsRecorded(t *testing.T) {
	stored, d := storedDetail(t, `{"sum":50}`)
	const released = "asked again: warn: rule ticket of pay@2: no ticket; add one; require_approval: rule large of pay@2: too large: ask"
	detail, recheck := CutRecheck(stored)
	if stored != released || !recheck {
		t.Fatalf("the detail is %q (recheck: %t), want the released text %q", stored, recheck, released)
	}
	same := func(a, b Violation) bool {
		return [...]string{string(a.Effect), a.Rule, a.Pack, a.Message} == [...]string{string(b.Effect), b.Rule, b.Pack, b.Message}
	}
	if got := RecordedViolations(detail); !slices.EqualFunc(got, d.Violations, same) {
		t.Errorf("the violations are read as %+v, want %+v", got, d.Violations)
	}
	if got := strictest(&api.Record{Detail: detail}); got != RequireApproval {
		t.Errorf("the strictest effect is %q, want %q", got, RequireApproval)
	}
	for pack, want := range map[string]bool{"pay@2": true, "pay@1": false, "ay@2": false} {
		if got := RecordsViolationOf(detail, pack); got != want {
			t.Errorf("a violation of %s: %t, want %t", pack, got, want)
		}
	}
}

func TestAllowanceIsReadAsRecorded(t *testing.T) {
	stored, _ := storedDetail(t, `{"sum":1,"ticket":"T1"}`)
	detail, _ := CutRecheck(stored)
	if list := RecordedViolations(detail); detail != "allowed by 2 rules" || len(list) > 0 {
		t.Errorf("the detail %q has the violations %+v, want the released text and none", detail, list)
	}
	if got, want := AllowanceSentence((&Decision{Triggered: 1}).RecordDetail()), "Allowed by 1 rule"; got != want {
		t.Errorf("the sentence is %q, want %q", got, want)
	}
}

func TestRuleActorIsReadAsRecorded(t *testing.T) {
	if got := RuleActor("large"); got != "rule large" || !IsRuleActor(got) || IsRuleActor("ruler") {
		t.Errorf("the actor is %q, want the released text, which alone counts as a rule", got)
	}
}

func FuzzRecordedViolations(f *testing.F) {
	f.Add("warn: rule a of p@1: m; refuse: rule b of p@1: ")
	f.Fuzz(func(t *testing.T, detail string) {
		d := Decision{Violations: RecordedViolations(detail)}
		if got := d.RecordDetail(); len(d.Violations) > 0 && !strings.HasSuffix(detail, got) {
			t.Errorf("%q is written again as %q, want its end", detail, got)
		}
	})
}
