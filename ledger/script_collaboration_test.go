package ledger

import (
	"fmt"
	"strings"
)

// fullCollaborationCommands returns each agent communication command with every field set.
func fullCollaborationCommands() []Command {
	return []Command{
		&PitfallReport{ID: 1 << 63, Fleet: "fleet", Tool: "git", Error: "rejected: fetch first", Fix: "git pull --rebase", Capability: "push:repo", Agent: "w1", Session: "s1"},
		&PitfallRemove{ID: 1 << 63, Fleet: "fleet", By: "ann", Reason: "wrong"},
		&MessageSend{ID: "m1", To: "w2", From: "w1", Task: NewTaskID(3, 1_790_000_000_000, 7), Envelope: []byte(`{"version":"1.0"}`), Millis: 3_600_000},
		&MessageRead{To: "w2", IDs: []string{"m1", "m2"}},
		&MessageSend{ID: "m1", To: "w2", From: "w1", Envelope: []byte(`{}`), Millis: 1000, Fleet: "fleet"},
		&MessageRead{To: "w2", IDs: []string{"m1"}, Fleet: "fleet"},
		&MessagesDue{},
		&EraseCopies{Tasks: []TaskID{NewTaskID(1, 2, 3)}},
		&LeaderStand{Fleet: "fleet", Agent: "w1", Trust: 818, Millis: 120_000},
		&LeaderResign{Fleet: "fleet", Agent: "w1"},
		&LeaderResignAsOf{Fleet: "fleet", Agent: "w1", AsOf: 300},
		&LeaderRenew{Fleet: "fleet", Term: 7},
		&AgentDeregisterAsOf{ID: "w1", AsOf: 300},
		&UnreserveAsOf{ID: NewTaskID(3, 1_790_000_000_000, 9), AsOf: 300, Epoch: 7, By: "w1", Reason: "done"},
		&Prune{BeforeMillis: 1_790_000_000_000, Effects: []EvictedEffect{{NewTaskID(3, 1000, 9), [32]byte{1, 31: 2}}}},
		&Trim{BeforeMillis: 1_790_000_000_000, Effects: []EvictedEffect{{NewTaskID(3, 1000, 9), [32]byte{1, 31: 2}}}},
		&EvictEffects{BeforeMillis: 1_790_000_000_000, Effects: []EvictedEffect{{NewTaskID(3, 1000, 9), [32]byte{1, 31: 2}}}},
		&ExpireTombstones{BeforeMillis: 1_790_000_000_000, IDs: []TaskID{NewTaskID(3, 1000, 9)}},
		&CutoffPut{Key: [16]byte{1, 15: 2}, Cutoff: "0:300"},
		&ClockStep{ToMillis: 1_790_000_000_000},
		&LeadersDue{},
		&ClockStepSince{ToMillis: 1_790_000_000_000, SinceMillis: 1000},
		&Spending{Node: 1, Number: 2, Calls: []Call{{Credential: "k", Estimated: true}}, Charges: []Charge{{Pending: "/v1/batches/b", Accounts: []AccountID{{"b", MeterNano, "a"}}}}},
		&CostCorrect{Day: 1, Credential: "k", Model: "m", Fleet: "f", Basis: CorrectToTotal, Price: TokenPrice{2, 3}, Fallback: TokenPrice{4, 5}, Nano: 6, By: "ann", Reason: "invoice", From: "a", To: "b"},
		&ChargeAdjust{ID: 7, Model: "m", In: 1, Out: 2, Nano: 3, Estimated: true, Unpriced: true, Settles: true, By: "ann", Reason: "invoice"},
		&Wake{ID: NewTaskID(3, 1000, 9), Epoch: 4},
	}
}

func (s *script) collaborationCommand(name, agent string) Command {
	fleet := s.text("fleet", "f")
	switch name {
	case "pitfall":
		return &PitfallReport{ID: uint64(s.num("id", 1)), Fleet: fleet, Tool: s.text("tool", "git"), Error: strings.Repeat(s.text("error", "it broke"), int(s.num("times", 1))),
			Fix: s.text("fix", ""), Capability: s.text("can", ""), Agent: agent}
	case "stand":
		return &LeaderStand{Fleet: fleet, Agent: agent, Trust: uint32(s.num("trust", 500)), Millis: s.num("for", 10_000)}
	case "resign":
		return &LeaderResign{Fleet: fleet, Agent: agent}
	case "leaders-due":
		return &LeadersDue{}
	case "pitfall-remove":
		return &PitfallRemove{ID: uint64(s.num("id", 1)), Fleet: fleet, By: s.text("by", ""), Reason: s.text("reason", "")}
	}
	return s.credentialCommand(name)
}

func (s *script) showCollaboration(b *strings.Builder, cmd string) bool {
	switch cmd {
	case "leaders":
		for _, l := range s.control.Leaderships() {
			fmt.Fprintf(b, "%s led by %q in term %d from %d to %d, election %d, candidates %v\n", l.Fleet, l.Leader, l.Term, l.SinceMillis, l.EndMillis, l.ElectMillis, l.Candidates)
		}
		return true
	case "pitfalls":
	default:
		return s.showCredentials(b, cmd)
	}
	for _, p := range s.control.Pitfalls() {
		fmt.Fprintf(b, "%s %d %s %q %s by %s at %d: %d, last %s at %d", p.Fleet, p.ID, p.Tool, cut(p.Error, 20), p.Capability, p.By, p.Millis, p.Reports, p.LastBy, p.LastMillis)
		for _, f := range p.Fixes {
			fmt.Fprintf(b, "; %q by %s: %d", f.Text, f.By, f.Reports)
		}
		b.WriteString("\n")
	}
	return true
}

func (s *script) messageCommand(name, agent string) Command {
	to := s.text("to", "w2")
	switch name {
	case "message":
		return &MessageSend{ID: s.text("id", ""), To: to, From: agent, Envelope: []byte(strings.Repeat(s.text("says", "1"), int(s.num("times", 1)))), Millis: s.num("for", 1000), Fleet: s.text("fleet", "")}
	case "read":
		return &MessageRead{To: to, IDs: s.list2("id"), Fleet: s.text("fleet", "")}
	case "messages-due":
		return &MessagesDue{}
	}
	return nil
}

func (s *script) messages() string {
	var b strings.Builder
	s.tasks.Messages(s.text("to", "w2"), func(m *Message) bool {
		fmt.Fprintf(&b, "%d %s from %s says %s until %d\n", m.Number, m.ID, m.From, m.Envelope, m.EndMillis)
		return true
	})
	next, _ := s.tasks.MessagesEnd()
	fmt.Fprintf(&b, "next end %d, news %v\n", next, s.tasks.TakeMailNews())
	return b.String()
}
