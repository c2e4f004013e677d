package lease

import (
	"fmt"
	"slices"
	"strings"
)

const (
	// RankShown is the number of top-ranked agents kept to explain an assignment.
	RankShown = 4
)

// RankInputs holds an agent's ranking inputs, each from 0 to 1.
type RankInputs struct {
	Success float64 // measured success rate, starting from the mean of the declared rates
	Load    float64 // the larger of the reported load and the used share of the concurrency limit
	Trust   float64 // smoothed share of leases that the agent finished rather than lost
}

// Score returns the weighted ranking score. Higher is better.
func (w *RankWeights) Score(s RankInputs) float64 {
	return w.Success*s.Success + w.Trust*s.Trust - w.Load*s.Load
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
	Best           []Rated // best first, at most RankShown
	Unable         string  // a healthy agent that lacks the capability
}

// Choice records why an agent was assigned tasks of one capability. Tasks leased in one batch share
// it.
//
// The shard leader assigns a task immediately to the best agent waiting locally. It picks an idle
// remote agent only if that agent leads by a margin (remoteMargin in package agents) or no local
// agent is waiting. Otherwise the task is queued, and remote agents fetch it in arrival order. A
// slightly better remote agent, or one idle for less than idleLookMax, can therefore be skipped.
// The reason is cost: a local lease takes about a microsecond, and a remote assignment takes a
// network round trip.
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
	for _, r := range c.Of.Best {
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

// Decisive returns the ranking input that contributed most to the winner's lead.
func (w *RankWeights) Decisive(won, lost RankInputs) string {
	by, most := "queue order", 1e-9
	for _, x := range []struct {
		name string
		by   float64
	}{{"success", w.Success * (won.Success - lost.Success)}, {"load", w.Load * (lost.Load - won.Load)}, {"trust", w.Trust * (won.Trust - lost.Trust)}} {
		if x.by > most {
			by, most = x.name, x.by
		}
	}
	return by
}

// share formats 0.94 as .94.
func share(x float64) string {
	return strings.TrimPrefix(fmt.Sprintf("%.2f", x), "0")
}

// Enter inserts an agent into the ranking. Agents with equal scores stay in insertion order.
func (x *Ranking) Enter(r Rated) {
	i := len(x.Best)
	for score := x.Weights.Score(r.RankInputs); i > 0 && score > x.Weights.Score(x.Best[i-1].RankInputs); i-- {
		continue
	}
	if i < RankShown {
		x.Best = slices.Insert(x.Best, i, r)
		x.Best = x.Best[:min(len(x.Best), RankShown)]
	}
}
