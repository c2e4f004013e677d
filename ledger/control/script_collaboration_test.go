package control

import (
	"fmt"
	"strings"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

func (s *controlScript) collaborationCommand(name, agent string) shard.Command {
	fleet := s.Text("fleet", "f")
	switch name {
	case "pitfall":
		return &PitfallReport{ID: uint64(s.Num("id", 1)), Fleet: fleet, Tool: s.Text("tool", "git"), Error: strings.Repeat(s.Text("error", "it broke"), int(s.Num("times", 1))),
			Fix: s.Text("fix", ""), Capability: s.Text("can", ""), Agent: agent}
	case "stand":
		return &LeaderStand{Fleet: fleet, Agent: agent, Trust: uint32(s.Num("trust", 500)), Millis: s.Num("for", 10_000)}
	case "resign":
		return &LeaderResign{Fleet: fleet, Agent: agent}
	case "leaders-due":
		return &LeadersDue{}
	case "pitfall-remove":
		return &PitfallRemove{ID: uint64(s.Num("id", 1)), Fleet: fleet, By: s.Text("by", ""), Reason: s.Text("reason", "")}
	}
	return s.credentialCommand(name)
}

func (s *controlScript) showCollaboration(b *strings.Builder, cmd string) bool {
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
		fmt.Fprintf(b, "%s %d %s %q %s by %s at %d: %d, last %s at %d", p.Fleet, p.ID, p.Tool, wire.Cut(p.Error, 20), p.Capability, p.By, p.Millis, p.Reports, p.LastBy, p.LastMillis)
		for _, f := range p.Fixes {
			fmt.Fprintf(b, "; %q by %s: %d", f.Text, f.By, f.Reports)
		}
		b.WriteString("\n")
	}
	return true
}
