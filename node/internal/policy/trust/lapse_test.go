package trust

import (
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

func (w *world) endTasks(n int, agent string, state ledger.State, said ledger.Said) {
	for range n {
		w.end(agent, w.newTask(), state, said)
	}
}

// Nothing evaluates the agent while it has its autonomy, as on a node that starts later.
func TestTrialsFollowFromEvidence(t *testing.T) {
	for name, c := range map[string]struct {
		said   ledger.Said
		rounds int
		want   bool
	}{
		"outages":               {ledger.SaidNothing, 10, true},
		"a few wrong answers":   {ledger.SaidRejected, 3, true},
		"lasting wrong answers": {ledger.SaidRejected, 10, false},
	} {
		w := newWorld(t)
		a := w.start("a", "1", .9).id
		w.endTasks(25, a, ledger.StateCompleted, ledger.SaidNothing)
		for range c.rounds {
			w.endTasks(2, a, ledger.StateCompleted, ledger.SaidNothing)
			w.endTasks(4, a, ledger.StateFailed, c.said)
		}
		if w.Proves(a, simCapability, 20, api.TrustedScore, w.now) {
			t.Errorf("%s: no pause", name)
		}
		if got := w.Proves(a, simCapability, 20, api.TrustedScore, w.now+longestPauseMillis); got != c.want {
			t.Errorf("%s: trial = %t", name, got)
		}
	}
}

func TestNewVersionNeedsACertificateForTrials(t *testing.T) {
	for _, minScore := range []float64{0, .9} {
		w := newWorld(t)
		a := w.start("a", "1", minScore).id
		w.endTasks(3, a, ledger.StateFailed, ledger.SaidNothing)
		if got := w.trialRecords(a, "", w.now+longestPauseMillis); (got != nil) != (minScore > 0) {
			t.Errorf("certified at %g: %v", minScore, got)
		}
	}
}

func TestRefusalsBeyondTheRecordSuspend(t *testing.T) {
	w := newWorld(t)
	a := w.start("a", "1", .9).id
	w.endTasks(2*maxRun, a, ledger.StateCompleted, ledger.SaidNothing)
	for _, want := range []bool{false, false, true} {
		w.endTasks(maxRun, a, ledger.StateFailed, ledger.SaidDeclined)
		if s := w.Suspension(a); s.Bars(simCapability) != want {
			t.Errorf("%+v, want barred = %t", s, want)
		}
	}
}
