package report

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/policy/compliance"
)

// addEvidence adds the evidence that an action supplied, according to its decisions.
func (x *row) addEvidence(records []*ledger.Record) {
	for _, r := range records {
		if r.Verb != ledger.VerbCompliance {
			continue
		}
		for name, state := range compliance.EvidenceOf(r.Evidence) {
			if state == compliance.Missing || state == compliance.Required || x.Evidence[name] != "" {
				continue
			}
			if x.Evidence == nil {
				x.Evidence = map[string]string{}
			}
			x.Evidence[name] = state
		}
	}
}

// checkEvidence lists the evidence that the rules in scope require of an action, and that its records do not show.
// An action that was refused, or has ended before any agent held it, needs none.
func (s *scope) checkEvidence(a *action, x *row) {
	ran := len(x.Agents) > 0 || x.state == ledger.StateCompleted
	if !ran && (x.state == 0 || x.state.Terminal()) {
		return
	}
	approved := slices.ContainsFunc(a.records, func(r *ledger.Record) bool { return r.Verb == ledger.VerbApprove && r.Code == ledger.OK })
	signOffDue := !approved && (ran || x.state != ledger.StateAwaitingApproval && x.state != ledger.StateSubmitted)
	shown := map[string]bool{}
	for _, r := range a.records {
		if r.Verb != ledger.VerbCompliance {
			continue
		}
		for name, state := range s.requiredEvidence(r) {
			switch {
			case state == compliance.Missing, state == compliance.Required && signOffDue:
				x.Missing = appendNew(x.Missing, name)
			case state == "":
				x.Unrecorded = appendNew(x.Unrecorded, name)
				continue
			}
			shown[name] = true
		}
	}
	x.Unrecorded = slices.DeleteFunc(x.Unrecorded, func(name string) bool { return shown[name] })
	slices.Sort(x.Missing)
	slices.Sort(x.Unrecorded)
}

// requiredEvidence returns the state of the evidence that the rules in scope required in a decision. The state is ""
// if the record does not say. If the text of a pack in scope is unknown, everything in the record counts.
func (s *scope) requiredEvidence(r *ledger.Record) map[string]string {
	recorded := compliance.EvidenceOf(r.Evidence)
	action, target, _ := strings.Cut(r.Capability, ":")
	intent := &compliance.Intent{Action: action, Target: target, Classification: r.Classification}
	states := map[string]string{}
	for name := range strings.SplitSeq(r.Pack, ",") {
		p := s.packs[name]
		if p == nil {
			if s.governs(name) || slices.ContainsFunc(r.Regulations, s.covers) {
				maps.Copy(states, recorded)
			}
			continue
		}
		for i := range p.Rules {
			rule := &p.Rules[i]
			if len(rule.Needs()) == 0 || !s.covers(name) && !s.covers(p.Regulation) && !s.covers(rule.Citation()) {
				continue
			}
			fits := rule.Trigger.Fits(intent)
			for _, need := range rule.Needs() {
				if fits || recorded[need.Name] != "" { // an inherited data class may have triggered the rule
					states[need.Name] = need.StateIn(r.Evidence)
				}
			}
		}
	}
	return states
}

// shortfall counts the actions that lack one piece of evidence.
type shortfall struct {
	actions int
	first   string // task ID
}

// shortfalls holds a shortfall for each name of evidence. The names come from the packs.
type shortfalls map[string]shortfall

func (s shortfalls) add(names []string, task string) {
	for _, name := range names {
		x := s[name]
		if x.actions == 0 {
			x.first = task
		}
		x.actions++
		s[name] = x
	}
}

// caveats returns one sentence for each name. The format takes the name and the actions.
func (s shortfalls) caveats(format string) (list []string) {
	for _, name := range slices.Sorted(maps.Keys(s)) {
		x := s[name]
		list = append(list, fmt.Sprintf(format, name, plural(x.actions, "action")+", such as task "+x.first))
	}
	return list
}

// evidenceLines returns the supplied evidence as text, sorted by name.
func (x *row) evidenceLines() (lines []string) {
	for _, name := range slices.Sorted(maps.Keys(x.Evidence)) {
		lines = append(lines, name+": "+x.Evidence[name])
	}
	return lines
}
