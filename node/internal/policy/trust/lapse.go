package trust

// An agent whose failures have cost it its autonomy gets no tasks with which to regain it. Its failures are therefore
// set aside after a pause, and for as long as its tasks then succeed. Invariants:
//
//   - A version never regains more than this node has seen it have, so trials do not admit an unproven agent.
//   - Wrong answers always count.

import "github.com/quorate/quorate/ledger"

// measure is a capability's success rate over a minimum of results, or the trust score if the capability is empty.
type measure struct {
	capability string
	results    int
}

// regain records the current value of a measure. If a trial is due, it returns the highest value so far and the
// version's results without its failures. Otherwise it returns zeros.
func (t *Tallies) regain(agent string, m measure, value float64, now int64) (best float64, answers Weights) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.mu.agents[agent]
	if r == nil || t.mu.format < ledger.Format4 { // earlier formats count wrong answers as failures
		return 0, Weights{}
	}
	s := r.standing
	s.best[m], s.keepUntil = max(s.best[m], value), t.now()+runMemoryMillis
	if value == s.best[m] {
		return 0, Weights{}
	}
	var last ledger.RecentResult
	for _, e := range s.holder.Evidence {
		if e.Version == s.version && (m.capability == "" || m.capability == e.Capability) {
			answers = answers.plus(Weights{count(e.Good), count(e.Wrong)})
			if n := len(e.Recent); n > 0 && e.Recent[n-1].Millis >= last.Millis {
				last = e.Recent[n-1]
			}
		}
	}
	if last.Kind != ledger.ResultGood && now < last.Millis+longestPauseMillis {
		t.mu.paused[agent] = true
		return 0, Weights{}
	}
	return s.best[m], answers
}

// Proves reports whether an agent meets a minimum of results and a success rate for a capability, or may try to again.
func (t *Tallies) Proves(agent, capability string, results int, rate float64, now int64) bool {
	p := t.Record(agent, now).Proof(capability)
	if p.Results() < results {
		return false
	}
	current := p.peak(results).Rate()
	best, answers := t.regain(agent, measure{capability, results}, current, now)
	return current >= rate || best >= rate && answers.Rate() >= rate
}

// wakePaused has the agents that wait for a trial evaluated again, because no event marks the end of a pause.
func (t *Tallies) wakePaused() {
	t.mu.Lock()
	paused := t.mu.paused
	t.mu.paused = map[string]bool{}
	t.mu.Unlock()
	for agent := range paused {
		t.Changed(agent, true)
	}
}
