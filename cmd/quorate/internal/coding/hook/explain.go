package hook

import (
	"context"
	"slices"

	"github.com/quorate/quorate/cmd/quorate/internal/coding/shell"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/api/cmdpattern"
)

// Explanation is the hook's analysis of a shell line.
type Explanation struct {
	Error     string         `json:"error,omitempty"` // why the line could not be analysed completely
	Commands  []string       `json:"commands"`
	Effects   []shell.Effect `json:"effects"`
	Unruled   []string       `json:"verbs_without_rule,omitempty"` // verbs of Effects that no rule of the fleet names
	HumanOnly string         `json:"human_only,omitempty"`
	Writes    []shell.Write  `json:"writes,omitempty"`
	Git       []shell.GitOp  `json:"git,omitempty"`
	Packs     []string       `json:"packs,omitempty"` // the packs whose patterns were used
}

// FleetPatterns holds the command patterns of the rule packs that apply to a coding agent.
type FleetPatterns struct{ rules ruleCache }

// LoadPatterns refreshes a coding agent's cached rules and returns their patterns. If login is nil, it returns none.
func LoadPatterns(ctx context.Context, login *logins.Agent) FleetPatterns {
	if login == nil {
		return FleetPatterns{}
	}
	RefreshRules(ctx, login)
	return FleetPatterns{loadRules(login)}
}

// Known reports whether the fleet's rules were ever read.
func (f FleetPatterns) Known() bool { return f.rules.Known }

// All returns the fleet's patterns, followed by the built-in ones.
func (f FleetPatterns) All() []cmdpattern.Pattern {
	return slices.Concat(f.rules.Patterns, shell.Builtin())
}

// Explain analyses a line that starts in dir, without running it.
func (f FleetPatterns) Explain(line, dir string) Explanation {
	s := shell.Parse(line, dir)
	x := Explanation{Commands: append([]string{}, s.Commands()...), Effects: append([]shell.Effect{}, s.Effects(f.rules.Patterns...)...),
		HumanOnly: s.HumanOnly(), Writes: s.Writes(), Git: s.Git(), Packs: f.rules.Packs}
	if s.Err != nil {
		x.Error = s.Err.Error()
	}
	for _, e := range x.Effects {
		if !f.rules.covers(e.Verb) && !slices.Contains(x.Unruled, e.Verb) {
			x.Unruled = append(x.Unruled, e.Verb)
		}
	}
	return x
}
