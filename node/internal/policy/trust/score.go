package trust

import (
	"encoding/json"
	"math"

	"github.com/quorate/quorate/ledger/control"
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

// A new agent starts at seedScore, as in the published onboarding. Measurements weigh as much as this initial
// score after seedAttempts attempts and seedWatched seconds.
const (
	seedScore    = 0.60
	seedAttempts = 4
	seedWatched  = 3600 // seconds
)

// inputs holds the inputs of an agent's trust score.
type inputs struct {
	Tally
	results         *Weights // the agent's evidence; nil: the counts stand for it
	up, watched     float64  // seconds
	ratings, raters float64  // sum and count of peer ratings, each 1 to 5
	pitfalls        int      // number of pitfalls that the agent was the first to report
	replica         bool     // of a deployment, whose score must not depend on the age of one process
}

// SeedScore is the trust score of a new agent.
const SeedScore = seedScore

func (s inputs) weights() Weights {
	if s.results != nil {
		return *s.results
	}
	return s.Tally.Weights()
}

// experience returns the counts that decide whether an agent is proven.
func (s inputs) experience() Tally {
	if s.replica {
		return Tally{Completed: uint64(s.weights().Results())}
	}
	return s.Tally
}

func (s inputs) success() float64 {
	w := s.weights()
	return (w.Good + seedAttempts*seedScore) / (w.Total() + seedAttempts)
}

// score returns the trust score. The other components cannot make up for failures: the score of an agent that has
// any is at most its success rate.
func (s inputs) score() float64 {
	parts := s.components()
	x := score(parts[:])
	if w := s.weights(); w.Bad > 0 {
		x = min(x, math.Round(1000*max(s.success(), w.Good/w.Total()))/1000)
	}
	return x
}

func (s inputs) parts() []api.TrustPart {
	parts := s.components()
	return parts[:]
}

// components returns an array, so that scoring every agent for a ranking allocates little.
func (s inputs) components() [5]api.TrustPart {
	parts := [...]api.TrustPart{
		{Name: "success_rate", Weight: weightSuccess, Measured: true, Value: s.success()},
		{Name: "pitfalls", Weight: weightPitfalls},
		{Name: "skills", Weight: weightSkills},
		{Name: "peer_rating", Weight: weightPeers},
		{Name: "uptime", Weight: weightUptime, Measured: !s.replica, Value: (s.up + seedWatched*seedScore) / (s.watched + seedWatched)},
	}
	if s.raters > 0 {
		parts[3].Measured, parts[3].Value = true, s.ratings/s.raters/bestRating
	}
	// An agent may have no pitfalls to report, so this component counts only if it raises the
	// score.
	if parts[1].Value = min(float64(s.pitfalls)/enoughPitfalls, 1); parts[1].Value > score(parts[:]) {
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

// tierOf returns an agent's measured tier. The tier is "unproven" until the agent has made enough attempts;
// after that it is the score's level under an older set of names.
func tierOf(t Tally, score float64) string {
	switch {
	case t.Attempts() < api.ProvenLeases:
		return api.TrustUnproven
	case score >= api.TrustedScore:
		return api.TrustHigh
	case score >= api.ReliableScore:
		return api.TrustFair
	}
	return api.TrustLow
}

// Tiers lists the values that a trust filter accepts: the measured tiers and the levels.
var Tiers = []string{api.TrustUnproven, api.TrustLow, api.TrustFair, api.TrustHigh, api.LevelTrusted, api.LevelReliable, api.LevelLearning, api.LevelUntrusted}

func (s inputs) inTier(tier string) bool {
	x := s.score()
	return tier == tierOf(s.experience(), x) || tier == levelOf(x)
}

// InTier reports whether an agent is in the given tier, one of Tiers, judging by the agent data that an older
// release returns. It ignores ratings.
func InTier(tier string, a *api.Agent) bool {
	return inputs{Tally: TallyOf(a), up: a.Up, watched: a.Watched}.inTier(tier)
}

// hear adds peer ratings to s. It returns the agent's own claims, which do not affect the score.
func (s *inputs) hear(opinions []control.Opinion) (claims json.RawMessage) {
	for _, o := range opinions {
		if o.Rating > 0 {
			s.ratings += float64(o.Rating) / 100
			s.raters++
		} else {
			claims = o.Claims
		}
	}
	return claims
}

// Scorer computes trust scores from one consistent view of the control shard.
type Scorer struct {
	tallies  *Tallies
	c        *control.Control
	now      int64
	pitfalls map[string]int // number of pitfalls that each agent was the first to report
}

// Scorer returns a Scorer that is valid while the caller may read c.
func (s *Service) Scorer(c *control.Control) *Scorer {
	return &Scorer{s.Tallies, c, s.r.LedgerMillis(), countPitfalls(c)}
}

func countPitfalls(c *control.Control) map[string]int {
	counts := map[string]int{}
	for _, p := range c.Pitfalls() {
		counts[p.By]++
	}
	return counts
}

// pitfallCounts is a cached result of countPitfalls.
type pitfallCounts struct {
	at     int64 // ledger time
	counts map[string]int
}

const pitfallCountsMillis = 1000

// Score returns an agent's trust score for elections, reservations and ranking. They ask often, so a new pitfall
// counts only after pitfallCountsMillis.
func (s *Service) Score(agent string) (score float64) {
	now := s.r.LedgerMillis()
	s.r.Control.View(func(c *control.Control) {
		cached := s.pitfalls.Load()
		if cached == nil || now < cached.at || now-cached.at >= pitfallCountsMillis {
			cached = &pitfallCounts{now, countPitfalls(c)}
			s.pitfalls.Store(cached)
		}
		x := Scorer{s.Tallies, c, now, cached.counts}
		score = x.Score(agent)
	})
	return score
}

// Score returns an agent's trust score. A nil Scorer returns that of a new agent.
func (x *Scorer) Score(agent string) float64 {
	if x == nil {
		return seedScore
	}
	return x.inputs(agent).score()
}

func seconds(millis int64) float64 { return float64(millis / 1000) }

// results returns an agent's evidence. Until it is replicated, only the control leader's counts are complete.
func (x *Scorer) results(agent string) *Weights {
	if x.c.TallyLog() == nil {
		return nil
	}
	w := x.tallies.Record(agent, x.now).live().Overall()
	return &w
}

func (x *Scorer) isReplica(agent string) bool {
	a, _ := x.c.Agent(agent)
	return a.Deployment != ""
}

// PeakScore returns the score that an agent had before its latest failures, or 0. See [Proof.peak] and trialRecords.
func (s *Service) PeakScore(agent string) (score float64) {
	now := s.r.LedgerMillis()
	p := Proof{Weights: s.Record(agent, now).live().Overall()}
	list, version := s.evidenceOf(agent, now)
	for _, e := range withoutEvaluations(list) {
		if e.Version == version {
			p.recent = append(p.recent, e.Recent...)
		}
	}
	p.recent = byTime(p.recent)
	s.r.Control.View(func(c *control.Control) {
		if in := s.Scorer(c).inputs(agent); in.results != nil {
			*in.results = p.peak(established)
			score = in.score()
			for _, answers := range s.trialRecords(agent, "", now) {
				*in.results = answers
				score = max(score, in.score())
			}
		}
	})
	return score
}

func (x *Scorer) inputs(agent string) inputs {
	m := x.tallies.measurements(x.c, agent, x.now)
	in := inputs{Tally: x.tallies.Of(agent), results: x.results(agent), up: seconds(m.UpMillis), watched: seconds(m.WatchedMillis), pitfalls: x.pitfalls[agent], replica: x.isReplica(agent)}
	in.hear(x.c.Opinions(agent))
	return in
}

// InTier reports whether an agent is in the given tier, which is one of Tiers.
func (x *Scorer) InTier(tier, agent string) bool { return x.inputs(agent).inTier(tier) }

// Rate sets the uptime and the trust score of each agent in list. The agents' attempt counts must already be set.
func (s *Service) Rate(list []api.Agent) {
	s.r.Control.View(func(c *control.Control) {
		x := s.Scorer(c)
		for i := range list {
			a := &list[i]
			in := x.inputs(a.AgentID)
			in.Tally = TallyOf(a)
			a.Up, a.Watched, a.Score = in.up, in.watched, in.score()
		}
	})
}

// TallyOf returns the attempt counts in an agent's API form as a Tally.
func TallyOf(a *api.Agent) Tally { return Tally{a.Completed, a.Failed, a.Lost} }

// Judge computes agents' trust from the measurements in list and the peer ratings.
func (s *Service) Judge(list []api.Agent) []api.Trust {
	out := make([]api.Trust, len(list))
	s.r.Control.View(func(c *control.Control) {
		x := s.Scorer(c)
		for i := range list {
			a := &list[i]
			in := inputs{Tally: TallyOf(a), results: x.results(a.AgentID), up: a.Up, watched: a.Watched, pitfalls: x.pitfalls[a.AgentID], replica: x.isReplica(a.AgentID)}
			t := api.Trust{AgentID: a.AgentID, FleetID: a.FleetID, Trust: a.Trust, Success: a.Success, Completed: a.Completed, Failed: a.Failed, Lost: a.Lost,
				MeasuredBy: a.MeasuredBy, MeasuredFrom: a.MeasuredFrom, Claims: in.hear(c.Opinions(a.AgentID))}
			t.Parts, t.Raters = in.parts(), int(in.raters)
			t.Score = in.score()
			t.Level, t.Tier = levelOf(t.Score), tierOf(in.experience(), t.Score)
			out[i] = t
		}
	})
	return out
}
