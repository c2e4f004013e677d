package agents

import (
	"encoding/json"
	"math"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

// The trust score applies the formula published by Works With Agents (trust score, CC BY 4.0) to
// this cluster's measurements. Unmeasured components are omitted and the remaining weights are
// normalised; otherwise no agent could exceed 0.60.
//
// Unlike the published server, the score does not use self-reported values. They are only displayed
// as claims.
const (
	weightSuccess  = 0.30
	weightPitfalls = 0.20
	weightSkills   = 0.20
	weightPeers    = 0.15
	weightUptime   = 0.15
	bestRating     = 5
	enoughPitfalls = 10
)

// A new agent starts at seedScore, as in the published onboarding. Measurements reach equal weight
// with the seed after seedAttempts attempts and seedWatched seconds.
const (
	seedScore    = 0.60
	seedAttempts = 4
	seedWatched  = 3600 // seconds
)

// trustInputs holds the inputs of an agent's trust score.
type trustInputs struct {
	tally
	watch
	ratings, raters float64 // sum and count of peer ratings, each 1 to 5
	pitfalls        int     // pitfalls that it reported first
}

// watch holds an agent's uptime and total observed time.
type watch struct{ Up, Watched float64 } // seconds

func (s *trustInputs) parts() []api.TrustPart {
	attempts := float64(s.Completed + s.Failed + s.Lost)
	parts := []api.TrustPart{
		{Name: "success_rate", Weight: weightSuccess, Measured: true, Value: (float64(s.Completed) + seedAttempts*seedScore) / (attempts + seedAttempts)},
		{Name: "pitfalls", Weight: weightPitfalls},
		{Name: "skills", Weight: weightSkills},
		{Name: "peer_rating", Weight: weightPeers},
		{Name: "uptime", Weight: weightUptime, Measured: true, Value: (s.Up + seedWatched*seedScore) / (s.Watched + seedWatched)},
	}
	if s.raters > 0 {
		parts[3].Measured, parts[3].Value = true, s.ratings/s.raters/bestRating
	}
	// An agent may have no pitfalls to report, so this component counts only if it raises the
	// score.
	if parts[1].Value = min(float64(s.pitfalls)/enoughPitfalls, 1); parts[1].Value > score(parts) {
		parts[1].Measured = true
	}
	return parts
}

// score returns the weighted mean of the measured components.
func score(parts []api.TrustPart) float64 {
	sum, weights := 0.0, 0.0
	for _, p := range parts {
		if p.Measured {
			sum += p.Weight * p.Value
			weights += p.Weight
		}
	}
	return math.Round(1000*sum/weights) / 1000
}

// levelOf returns the published tier of a score.
func levelOf(score float64) string {
	switch {
	case score >= api.TrustedScore:
		return api.LevelTrusted
	case score >= api.ReliableScore:
		return api.LevelReliable
	case score >= api.LearningScore:
		return api.LevelLearning
	}
	return api.LevelUntrusted
}

// levels are the published tiers.
var levels = []string{api.LevelTrusted, api.LevelReliable, api.LevelLearning, api.LevelUntrusted}

func standingOf(a *api.Agent) trustInputs {
	return trustInputs{tally: tally{a.Completed, a.Failed, a.Lost}, watch: watch{a.Up, a.Watched}}
}

// feedback holds agents' peer ratings, self-reported claims and pitfall counts.
type feedback struct {
	of       map[string][]ledger.Opinion
	pitfalls map[string]int
}

// feedbackOf collects the ratings, claims and pitfall counts of agents.
func feedbackOf(c *ledger.Control, agents []ledger.Agent) *feedback {
	v := &feedback{of: map[string][]ledger.Opinion{}, pitfalls: map[string]int{}}
	for i := range agents {
		if list := c.Opinions(agents[i].ID); list != nil {
			v.of[agents[i].ID] = list
		}
	}
	for _, p := range c.Pitfalls() {
		v.pitfalls[p.By]++
	}
	return v
}

// hear adds an agent's peer ratings and pitfall count to s. It returns the agent's own claims,
// which do not affect the score.
func (s *trustInputs) hear(v *feedback, agent string) (claims json.RawMessage) {
	s.pitfalls = v.pitfalls[agent]
	for _, o := range v.of[agent] {
		if o.Rating > 0 {
			s.ratings += float64(o.Rating) / 100
			s.raters++
		} else {
			claims = o.Claims
		}
	}
	return claims
}

// rate sets the trust score of each agent in list.
func (n *Agents) rate(list []api.Agent) {
	for i, t := range n.Judge(list) {
		list[i].Score = t.Score
	}
}

// Judge computes agents' trust from their measurements and peer ratings.
func (n *Agents) Judge(list []api.Agent) []api.Trust {
	ids, out := make([]ledger.Agent, len(list)), make([]api.Trust, len(list))
	for i := range list {
		ids[i].ID = list[i].AgentID
	}
	var v *feedback
	n.Control.View(func(c *ledger.Control) { v = feedbackOf(c, ids) })
	for i := range list {
		t, s := &out[i], standingOf(&list[i])
		*t = TrustOf(&list[i])
		t.Claims = s.hear(v, t.AgentID)
		t.Parts = s.parts()
		t.Score = score(t.Parts)
		t.Level, t.Raters = levelOf(t.Score), int(s.raters)
	}
	return out
}
