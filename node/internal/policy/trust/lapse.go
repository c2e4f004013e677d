package trust

import (
	"math"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
)

// trialRecords returns the records by which an agent may qualify for trial tasks of a capability, or nil if no trial
// is due. An empty capability selects all.
func (t *Tallies) trialRecords(agent, capability string, now int64) []Weights {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.mu.agents[agent]
	if r == nil || t.mu.format < ledger.Format4 { // earlier formats count wrong answers as failures
		return nil
	}
	var all Weights
	var a answers
	s, certified := r.standing, false
	for _, e := range withoutEvaluations(s.holder.Evidence) {
		if e.Version == s.version && (capability == "" || capability == e.Capability) {
			e = e.At(now)
			all = all.plus(faultsOf(&e))
			a = a.with(&e)
			certified = certified || promised(s.certified, e.Capability) > 0
		}
	}
	if all.Bad == 0 {
		return nil
	}
	var records []Weights
	if certified {
		records = append(records, a.Weights)
	} else {
		a.Weights = all
	}
	succeeded := false
	for _, x := range slices.Backward(byTime(a.recent)) {
		pauses := x.Kind == control.ResultRejected || x.Kind == control.ResultBad && !succeeded
		switch {
		case pauses && now < x.Millis+longestPauseMillis:
			t.mu.paused[agent] = true
			return nil
		case x.Kind == control.ResultGood:
			a.Good, succeeded = max(0, a.Good-1), true
		case x.Kind == control.ResultRejected, x.Kind == control.ResultBad && !certified:
			a.Bad = max(0, a.Bad-1)
			if certified || a.Good >= established {
				records = append(records, a.Weights)
			}
		}
	}
	return records
}

// Proves reports whether an agent meets a minimum of results and a success rate for a capability, or may try to again.
func (t *Tallies) Proves(agent, capability string, results int, rate float64, now int64) bool {
	p := t.Record(agent, now).Proof(capability)
	if p.Results() < results {
		return false
	}
	qualifies := func(w Weights) bool { return w.Rate() >= rate && math.Round(w.Good) >= rate*float64(results) }
	return p.peak(results).Rate() >= rate || slices.ContainsFunc(t.trialRecords(agent, capability, now), qualifies)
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
