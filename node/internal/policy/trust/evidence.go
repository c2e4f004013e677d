package trust

import (
	"cmp"
	"math"
	"slices"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/spec"
)

// recordFreshMillis is the cache lifetime of a [Record] whose evidence has not changed.
const recordFreshMillis = 10_000

// subject is what an attempt is evidence for.
type subject struct {
	capability string
	*standing
	submitter string // set only if the attempt precedes its agent's registration; see discountOwn
}

// subjectOf returns the subject of the agent's next attempt. Consecutive attempts share one.
func (r *record) subjectOf(capability string, s *standing) *subject {
	if r.subject == nil || *r.subject != (subject{capability, s, ""}) {
		r.subject = &subject{capability, s, ""}
	}
	return r.subject
}

// noResult is the kind of an attempt that is counted but is no evidence.
const noResult control.ResultKind = 255

// resultKinds has the evidence that each outcome is at once.
var resultKinds = [...]control.ResultKind{completed: control.ResultGood, failed: noResult, lost: noResult, passed: noResult, refused: noResult,
	wrong: control.ResultJudged, correctWithdrawn: control.ResultCorrectWithdrawn, wrongWithdrawn: control.ResultWrongWithdrawn, uncounted: noResult}

func (a *attempt) results() control.Results {
	return control.Results{Kind: a.kind, Millis: a.millis, N: a.n}
}

// weigh adds a pending attempt to its holder's evidence, as the control shard will.
func (a *attempt) weigh() {
	if a.kind == noResult {
		return
	}
	r := a.of.holder
	if !r.modified {
		r.Evidence, r.modified = control.CloneEvidence(r.Evidence), true
	}
	r.Evidence = control.AddResults(r.Evidence, a.of.capability, a.of.version, a.results())
	r.changes++
}

// reset replaces the agent's counts and evidence with a stored tally, and reports whether they may differ.
func (r *record) reset(stored *control.Tally) bool {
	if stored == r.stored && !r.modified {
		return false
	}
	r.Tally, r.stored, r.modified = control.Tally{Agent: r.Agent}, stored, false
	r.changes++
	if stored != nil {
		r.Counts, r.Evidence = stored.Counts, stored.Evidence
	}
	return true
}

// resultLogs groups a batch of attempts by agent and subject.
type resultLogs struct {
	list []control.ResultLog
	at   map[resultKey]int
}

type resultKey struct {
	agent *record
	subject
}

func (l *resultLogs) add(a *attempt, holder *record) {
	if a.kind == noResult {
		return
	}
	key := resultKey{holder, *a.of}
	i, ok := l.at[key]
	if !ok {
		i, l.at[key] = len(l.list), len(l.list)
		l.list = append(l.list, control.ResultLog{Agent: holder.Agent, Capability: key.capability, Version: key.version})
	}
	l.list[i].Results = append(l.list[i].Results, a.results())
}

// compact merges runs of old results, because only the latest ones keep their times.
func compact(list []control.Results) []control.Results {
	old := len(list)
	for recent := 0; old > 0 && recent < control.MaxRecentResults; old-- {
		if !list[old-1].Kind.Amends() {
			recent++
		}
	}
	out := list[:0]
	for i, r := range list {
		if last := len(out) - 1; i < old && last >= 0 && out[last].Kind == r.Kind && !r.Kind.Amends() {
			out[last].N += r.N
		} else {
			out = append(out, r)
		}
	}
	return out
}

// finish returns the logs in the form of a command.
func (l *resultLogs) finish() []control.ResultLog {
	for i := range l.list {
		l.list[i].Results = compact(l.list[i].Results)
	}
	slices.SortStableFunc(l.list, func(a, b control.ResultLog) int { return cmp.Compare(a.Agent, b.Agent) })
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
	if r == nil {
		return Tally{}, nil
	}
	return r.tally(), r.standing.record(now)
}

// evidenceOf returns a faded copy of the evidence of an agent's holder, and the agent's last version.
func (t *Tallies) evidenceOf(agent string, now int64) (list []control.Evidence, version string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.agents[agent] == nil && t.mu.departed[agent] == nil {
		return nil, ""
	}
	if r := t.agent(agent); r != nil {
		list, version = control.CloneEvidence(r.standing.holder.Evidence), r.standing.version
	}
	for i := range list {
		list[i] = list[i].At(now)
	}
	return list, version
}

// Evidence returns an agent's evidence for one version, or for all if version is empty. It includes the results
// that are not replicated yet. The registered version is first, and then the order is by capability.
func (s *Service) Evidence(agent, version string) []api.Evidence {
	now := s.r.LedgerMillis()
	list, current := s.evidenceOf(agent, now)
	list = mergeEvaluations(list, now)
	out, suspension := []api.Evidence{}, s.Suspension(agent)
	short := func(x float64) float64 { return math.Round(1000*x) / 1000 }
	for _, e := range list {
		if version != "" && e.Version != version {
			continue
		}
		w := faultsOf(&e)
		x := api.Evidence{AgentID: agent, Capability: e.Capability, Version: e.Version, Good: short(w.Good), Bad: short(w.Bad),
			Wrong: short(count(e.Wrong)), Declined: short(count(e.Declined)), Degraded: e.Version == current && suspension.Bars(e.Capability)}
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
	slices.SortFunc(out, func(a, b api.Evidence) int {
		return cmp.Or(cmp.Compare(order(&a), order(&b)), cmp.Compare(a.Capability, b.Capability))
	})
	return out
}
