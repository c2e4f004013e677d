package compliance

import (
	"encoding/json"
	"testing"
)

func TestDecisionSurvivesTheWire(t *testing.T) {
	p, err := Parse([]byte(`pack: p
version: "1"
rules:
  - {id: one, trigger: {verbs: ["pay:*"]}, validations: [{cel: task.input.n < 1}], on_violation: require_approval, approvers: 1, message: m}
  - {id: three, trigger: {verbs: ["pay:*"]}, validations: [{field: input.n, less_than: 1}], on_violation: require_approval, approvers: 3, message: m}
`))
	if err != nil {
		t.Fatal(err)
	}
	sent, err := Evaluate([]*Pack{p}, &Intent{Action: "pay", Target: "x", Input: json.RawMessage(`{"n":2}`), Recorded: true})
	if err != nil {
		t.Fatal(err)
	}
	var w WireDecision
	if b, err := json.Marshal(sent.Wire()); err != nil || json.Unmarshal(b, &w) != nil {
		t.Fatalf("%s: %v", b, err)
	}
	if got := w.Decode(); got.Approvers != 3 || got.Decisive().Rule != "three" || len(got.Seen) == 0 || Seen(got.Seen) != Seen(sent.Seen) {
		t.Errorf("got %+v, want %+v", got, sent)
	}
}
