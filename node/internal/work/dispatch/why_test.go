package dispatch

import (
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/policy/trust"
)

// The declared success rate is a prior that attempts outweigh. Lost leases reduce trust. A losing
// agent's explanation names the deciding factor.
func TestRatings(t *testing.T) {
	if got := (trust.Weights{}).Success(.9); got != .9 {
		t.Errorf("nothing measured: %g", got)
	}
	if got := (trust.Weights{Good: 2, Bad: 2}).Success(.9); got < .69 || got > .71 {
		t.Errorf("half of priorAttempts and half measured: %g", got)
	}
	if got := (trust.Weights{Bad: 400}).Success(1); got > .01 {
		t.Errorf("400 failures: %g", got)
	}
	if got := (trust.Tally{Completed: 8, Lost: 9}).ReportRate(); got < .47 || got > .48 {
		t.Errorf("trust %g", got)
	}
	caps := []ledger.CapabilitySpec{{Action: "x", Target: "*", ConfidenceMillis: 900}}
	results := func(state ledger.State, n uint64) *trust.Record {
		x := trust.NewTallies(func() int64 { return 1 })
		for i := range n {
			x.Applied([]ledger.Event{{Brief: ledger.Brief{ID: ledger.TaskID{15: byte(i)}, Capability: "x:y", State: state}, Index: i + 1, Agent: "a", Settled: true}})
		}
		return x.Record("a", 0)
	}
	r := &ranker{weights: lease.RankWeights{Success: 1, Load: .3, Trust: .3}, now: func() int64 { return 1 }, view: func() []ratedAgent {
		return []ratedAgent{{id: "a", caps: caps, well: true}, {id: "b", caps: caps, well: true, record: results(ledger.StateFailed, 9)},
			{id: "c", caps: caps, well: true, record: results(ledger.StateCompleted, 50)}, {id: "d", well: true}, {id: "e", caps: caps}}
	}}
	r.Refresh()
	got := r.Choose("x:y", "c").Explain("c", "n1")
	if want := "given to c: success 1.00, load .00, trust .50; a ranked higher but was not waiting on the assigning node n1; b ranked lower on success; d lacks x:y"; got != want {
		t.Errorf("%s", got)
	}
	two := []ledger.CapabilitySpec{{Action: "x", Target: "y", ConfidenceMillis: 900}, {Action: "z", Target: "y", ConfidenceMillis: 100}}
	r = &ranker{weights: lease.RankWeights{Success: 1, Load: .3, Trust: .3}, now: func() int64 { return 1 }, view: func() []ratedAgent { return []ratedAgent{{id: "two", caps: two, well: true}} }}
	r.Refresh()
	if told := r.Choose("x:y", "two").Success; float32(told) != .9 {
		t.Errorf("told of a prior of %g, want .9", told)
	}
	if r.Choose("x:y", "nobody") != nil {
		t.Error("a choice of an agent that is not registered")
	}
}
