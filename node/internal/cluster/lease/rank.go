package lease

import (
	"fmt"
	"slices"
	"sort"
	"strings"
)

const (
	// RankShown is the number of top-ranked agents kept to explain an assignment.
	RankShown = 4
	// RankKept is the number of top-ranked agents among which a better agent is sought.
	RankKept = 32
)

// RankInputs holds an agent's ranking inputs, each from 0 to 1.
type RankInputs struct {
	Success float64 // success rate for the capability, starting from the declared rate
	Load    float64 // the larger of the reported load and the used share of the concurrency limit
	Trust   float64 // the trust score

	SuccessBonus, TrustBonus float32 // added for uncertainty, so that an untried agent gets tasks
	Good, Bad                float32 // the results behind Success
}

// Optimistic returns s with the bonuses added to their inputs.
func (s RankInputs) Optimistic() RankInputs {
	return RankInputs{Success: s.Success + float64(s.SuccessBonus), Load: s.Load, Trust: s.Trust + float64(s.TrustBonus)}
}

// Evidence describes the results behind the success rate.
func (s RankInputs) Evidence() string {
	if s.Good+s.Bad == 0 {
		return "no results yet"
	}
	return fmt.Sprintf("%.0f good and %.0f bad results", s.Good, s.Bad)
}

// Score returns the weighted ranking score. Higher is better.
func (w *RankWeights) Score(s RankInputs) float64 {
	return w.Merit(s) - w.Load*s.Load
}

// Merit returns the part of the score that does not depend on load.
func (w *RankWeights) Merit(s RankInputs) float64 {
	return w.Success*(s.Success+float64(s.SuccessBonus)) + w.Trust*(s.Trust+float64(s.TrustBonus))
}

// RankWeights holds the weight of each ranking input.
type RankWeights struct{ Success, Load, Trust float64 }

// Rated is an agent in a ranking.
type Rated struct {
	Agent string
	RankInputs
	Works bool // the agent completed a task recently
}

// Ranking is an immutable snapshot of the best agents for a capability.
type Ranking struct {
	Capability string
	Class      string // the capability with its fleet's scope
	// Interned IDs of the capability's action and target.
	Action, Target uint32
	Weights        RankWeights
	Best           []Rated // best first, at most RankKept
	TopMerit       float64 // the highest merit in Best
	Unable         string  // a healthy agent that lacks the capability

	floor float64 // the lowest score in Best
}

// Choice records why an agent was assigned tasks of one capability. Tasks leased in one batch share
// it.
//
// The shard leader passes a task to an idle agent on any node if that agent leads by a margin (routing.go in
// package agents). A slightly better agent can therefore be skipped. The reason is cost: a local lease takes about
// a microsecond, and finding a remote agent takes a network round trip.
type Choice struct {
	RankInputs
	Of *Ranking
}

// Explain describes why the shard leader chose the agent; the argument at is the leader's name. Any
// higher-ranked agent cannot have been waiting on the leader, or it would have won. If such an agent was
// waiting on another node, its lead was too small or it was no longer idle.
func (c *Choice) Explain(agent, at string) string {
	out := fmt.Sprintf("given to %s: success %s, load %s, trust %s", agent, share(c.Success), share(c.Load), share(c.Trust))
	mine := c.Of.Weights.Score(c.RankInputs)
	for _, r := range c.Of.Best[:min(len(c.Of.Best), RankShown)] {
		if r.Agent == agent {
			continue
		}
		if c.Of.Weights.Score(r.RankInputs) > mine {
			out += fmt.Sprintf("; %s ranked higher but was not waiting on the assigning node %s", r.Agent, at)
		} else {
			out += fmt.Sprintf("; %s ranked lower on %s", r.Agent, c.Of.Weights.Decisive(c.RankInputs, r.RankInputs))
		}
	}
	if c.Of.Unable != "" {
		out += fmt.Sprintf("; %s lacks %s", c.Of.Unable, c.Of.Capability)
	}
	return out
}

// Evidence lists the results of the chosen agent and of the best others, at the time of the choice.
func (c *Choice) Evidence(agent string) []string {
	line := func(agent string, s RankInputs) string {
		return fmt.Sprintf("evidence of %s for %s: %s; success %s, at best %s", agent, c.Of.Capability, s.Evidence(), share(s.Success), share(min(1, s.Optimistic().Success)))
	}
	list := []string{line(agent, c.RankInputs)}
	for _, r := range c.Of.Best[:min(len(c.Of.Best), RankShown)] {
		if r.Agent != agent {
			list = append(list, line(r.Agent, r.RankInputs))
		}
	}
	return list
}

// Decisive returns the ranking input that contributed most to the winner's lead.
func (w *RankWeights) Decisive(won, lost RankInputs) string {
	by, most := "queue order", 1e-6
	proven := won.Success > lost.Success
	won, lost = won.Optimistic(), lost.Optimistic()
	for _, x := range []struct {
		name string
		by   float64
	}{{"success", w.Success * (won.Success - lost.Success)}, {"load", w.Load * (lost.Load - won.Load)}, {"trust", w.Trust * (won.Trust - lost.Trust)}} {
		if x.by > most {
			by, most = x.name, x.by
		}
	}
	if by == "success" && !proven {
		return "uncertainty"
	}
	return by
}

// share formats 0.94 as .94.
func share(x float64) string {
	return strings.TrimPrefix(fmt.Sprintf("%.2f", x), "0")
}

// Admits reports whether an agent with the given score belongs in the ranking.
func (x *Ranking) Admits(score float64) bool { return len(x.Best) < RankKept || score > x.floor }

// Enter inserts an agent into the ranking. Agents with equal scores stay in insertion order.
func (x *Ranking) Enter(r Rated) {
	score := x.Weights.Score(r.RankInputs)
	if !x.Admits(score) {
		return
	}
	x.Best = x.Best[:min(len(x.Best), RankKept-1)]
	i := sort.Search(len(x.Best), func(i int) bool { return score > x.Weights.Score(x.Best[i].RankInputs) })
	x.Best = slices.Insert(x.Best, i, r)
	x.floor, x.TopMerit = x.Weights.Score(x.Best[len(x.Best)-1].RankInputs), max(x.TopMerit, x.Weights.Merit(r.RankInputs))
}
