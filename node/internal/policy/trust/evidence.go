package trust

import (
	"cmp"
	"math"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/sorting"
	"github.com/quorate/quorate/node/internal/spec"
)

// recordFreshMillis is the cache lifetime of a [Record] whose evidence has not changed.
const recordFreshMillis = 10_000

// subject is what an attempt is evidence for.
type subject struct{ capability, version string }

// subjectOf returns the subject of the agent's next attempt. Consecutive attempts share one.
func (r *record) subjectOf(capability string) *subject {
	if s := (subject{capability, r.version}); r.subject == nil || *r.subject != s {
		r.subject = &subject{capability, r.version}
	}
	return r.subject
}

// results returns the attempt as evidence. ok is false for a verdict on another agent's result.
func (a *attempt) results() (r ledger.Results, ok bool) {
	r = ledger.Results{Kind: ledger.ResultBad, Millis: a.millis, N: a.n}
	switch a.outcome {
	case completed:
		r.Kind = ledger.ResultGood
	case wrong:
		r.Kind = ledger.ResultWrong
	case correctWithdrawn:
		r.Kind = ledger.ResultCorrectWithdrawn
	case wrongWithdrawn:
		r.Kind = ledger.ResultWrongWithdrawn
	}
	return r, a.outcome != passed && a.outcome != refused
}

// weigh adds a pending attempt to its agent's evidence, as the control shard will.
func (a *attempt) weigh() {
	results, ok := a.results()
	if r := a.agent; ok {
		if !r.modified {
			r.Evidence, r.modified = ledger.CloneEvidence(r.Evidence), true
		}
		r.Evidence, r.view = ledger.AddResults(r.Evidence, a.of.capability, cmp.Or(a.of.version, r.version), results), nil
	}
}

// reset replaces the agent's counts and evidence with a stored tally, and reports whether they may differ.
func (r *record) reset(stored *ledger.Tally) bool {
	if stored == r.stored && !r.modified {
		return false
	}
	r.Tally, r.stored, r.modified, r.view = ledger.Tally{Agent: r.Agent}, stored, false, nil
	if stored != nil {
		r.Counts, r.Evidence = stored.Counts, stored.Evidence
	}
	return true
}

// resultLogs groups a batch of attempts by agent and subject.
type resultLogs struct {
	list []ledger.ResultLog
	at   map[resultKey]int
}

type resultKey struct {
	agent *record
	subject
}

func (l *resultLogs) add(a *attempt) {
	results, ok := a.results()
	if !ok {
		return
	}
	key := resultKey{a.agent, *a.of}
	i, ok := l.at[key]
	if !ok {
		i, l.at[key] = len(l.list), len(l.list)
		l.list = append(l.list, ledger.ResultLog{Agent: a.agent.Agent, Capability: key.capability, Version: key.version})
	}
	l.list[i].Results = append(l.list[i].Results, results)
}

// compact merges runs of old results, because only the latest ones keep their times.
func compact(list []ledger.Results) []ledger.Results {
	old := len(list)
	for recent := 0; old > 0 && recent < ledger.MaxRecentResults; old-- {
		if list[old-1].Kind < ledger.ResultWrong {
			recent++
		}
	}
	out := list[:0]
	for i, r := range list {
		if last := len(out) - 1; i < old && last >= 0 && out[last].Kind == r.Kind && r.Kind < ledger.ResultWrong {
			out[last].N += r.N
		} else {
			out = append(out, r)
		}
	}
	return out
}

// finish returns the logs in the form of a command.
func (l *resultLogs) finish() []ledger.ResultLog {
	for i := range l.list {
		l.list[i].Results = compact(l.list[i].Results)
	}
	slices.SortStableFunc(l.list, func(a, b ledger.ResultLog) int { return cmp.Compare(a.Agent, b.Agent) })
	return l.list
}

// Record returns a view of an agent's evidence at the ledger time now, or nil if it has none.
func (t *Tallies) Record(agent string, now int64) *Record {
	_, view := t.Standing(agent, now)
	return view
}

// Standing returns the results of Of and Record with one lookup.
func (t *Tallies) Standing(agent string, now int64) (Tally, *Record) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.mu.agents[agent]
	switch {
	case r == nil:
		return Tally{}, nil
	case len(r.Evidence) == 0:
		return r.tally(), nil
	case r.view == nil || now >= r.view.until:
		r.view = newRecord(r.Evidence, r.version, now)
	}
	return r.tally(), r.view
}

// Version returns the version with which an agent last registered, or "".
func (t *Tallies) Version(agent string) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.mu.agents[agent]; r != nil {
		return r.version
	}
	return ""
}

// register notes the version of a registered agent. A returning agent gets its stored tally back.
func (t *Tallies) register(c *ledger.Control, a *ledger.Agent) {
	version := ledger.AgentVersion(a.Manifest)
	t.mu.Lock()
	defer t.mu.Unlock()
	_, known := t.mu.agents[a.ID]
	r := t.recordOf(a.ID)
	if r == nil {
		return
	}
	r.version, r.view = version, nil
	if t.mu.replicated && (!known || r.pending == ledger.Counts{}) {
		r.reset(c.StoredTally(a.ID))
	}
}

// Registered must be called after an agent has registered, or has replaced its manifest.
func (s *Service) Registered(agent string) {
	s.r.Control.View(func(c *ledger.Control) {
		if a, ok := c.Agent(agent); ok {
			s.register(c, &a)
		}
	})
}

// Evidence returns an agent's evidence for one version, or for all if version is empty. It includes the results
// that are not replicated yet. The registered version is first, and then the order is by capability.
func (s *Service) Evidence(agent, version string) []api.Evidence {
	var list []ledger.Evidence
	var current string
	s.r.Control.View(func(c *ledger.Control) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if r := s.mu.agents[agent]; r != nil {
			list, current = ledger.CloneEvidence(r.Evidence), r.version
		} else if stored := c.StoredTally(agent); stored != nil {
			list = stored.Evidence
		}
	})
	out, now := []api.Evidence{}, s.r.LedgerMillis()
	short := func(x float64) float64 { return math.Round(1000*x) / 1000 }
	for _, e := range list {
		if e = e.At(now); version != "" && e.Version != version {
			continue
		}
		w := weightsOf(&e)
		x := api.Evidence{AgentID: agent, Capability: e.Capability, Version: e.Version, Good: short(w.Good), Bad: short(w.Bad), Degraded: seriesOf(w, e.Recent, now).degraded}
		if len(e.Recent) > 0 {
			x.LastAt = spec.TimePtr(e.Recent[len(e.Recent)-1].Millis)
		}
		out = append(out, x)
	}
	order := func(e *api.Evidence) string {
		if e.Version == current {
			return ""
		}
		return "+" + e.Version
	}
	sorting.Func(out, func(a, b api.Evidence) int {
		return cmp.Or(cmp.Compare(order(&a), order(&b)), cmp.Compare(a.Capability, b.Capability))
	})
	return out
}
