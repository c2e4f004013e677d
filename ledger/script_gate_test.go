package ledger

import (
	"fmt"
	"strings"
)

// fullGateCommands returns each gate and document command with every field set.
func fullGateCommands(id TaskID, spec Spec) []Command {
	terms := Terms{Gate: []byte(`{"expression":"result.ok"}`)}
	return []Command{
		&Declare{ID: id, RequestHash: DeclareHash(&spec, &terms), Spec: spec, Terms: terms},
		&Judged{Complete: Complete{ID: id, Agent: "w1", Epoch: 1<<53 + 1, Result: []byte(`{"ok":true}`), AssignedMillis: 2, StartedMillis: 3, StolenFrom: "n2", Node: "n1"},
			Passed: true, Reason: "no", By: "schema", Checks: []Hook{{Action: "review", Target: "go", Input: []byte(`{"v":1}`), MaxRetries: 3, LeaseMillis: 1000}}},
		&DocumentPut{Name: "gate/review", Text: []byte(`{"action":"vet"}`), By: "ann"},
		&DocumentRemove{Name: "gate/review", By: "ann"},
		&Tighten{ID: id, Approvers: 2, Rule: "r", Pack: "p@1", Epoch: 7, Gate: []byte(`{"gates":["review"]}`)},
		&JudgedVerification{Complete: Complete{ID: id, Agent: "w1", Epoch: 7, Result: []byte(`true`), AssignedMillis: 2, StartedMillis: 3, StolenFrom: "n2", Node: "n1"},
			Passed: true, Reason: "why", By: "review", Checks: []Hook{{Action: "review", Target: "go", Input: []byte(`1`), MaxRetries: 2, LeaseMillis: 5}}},
		&FleetBindOwn{Fleet: "web", Packs: []string{"p@1"}, By: "ann"},
		&DocumentSwap{Name: "gate/review", Was: [32]byte{1}, Text: []byte(`{}`), By: "ann"},
	}
}

func (s *script) judgedCommand(id TaskID, agent string, epoch uint64) Command {
	c := &Judged{Complete: Complete{ID: id, Agent: agent, Epoch: epoch, Result: []byte(s.text("result", `{"n":1}`)), Node: "n1"},
		Passed: !s.has("refused"), Reason: s.text("reason", ""), By: s.text("by", "schema")}
	for check := range strings.SplitSeq(s.text("check", ""), "+") {
		if action, target, ok := strings.Cut(check, ":"); ok {
			c.Checks = append(c.Checks, Hook{Action: action, Target: target})
		}
	}
	return c
}

func (s *script) documentCommand(name string) Command {
	id := s.text("name", "gate/review")
	switch name {
	case "document":
		return &DocumentPut{Name: id, Text: []byte(s.text("text", "")), By: s.text("by", "")}
	case "document-remove":
		return &DocumentRemove{Name: id, By: s.text("by", "")}
	}
	return nil
}

func (s *script) showDocuments(b *strings.Builder, cmd string) bool {
	if cmd != "documents" {
		return false
	}
	for _, class := range []string{ClassBlueprint, ClassGate} {
		for _, x := range s.control.Documents(class) {
			fmt.Fprintf(b, "%s %s by %s at %d\n", x.Name, x.Text, x.By, x.Millis)
		}
	}
	return true
}
