package trust

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/quorate/quorate/ledger"
)

// history builds evidence with one result per second.
type history struct {
	list []ledger.Evidence
	now  int64
}

func (h *history) add(capability, version string, kind ledger.ResultKind, n int) *history {
	for range n {
		h.now += 1000
		h.list = ledger.AddResults(h.list, capability, version, ledger.Results{Kind: kind, Millis: h.now, N: 1})
	}
	return h
}

func (h *history) bound(capability string, wildcard bool) float64 {
	f := newRecord(h.list, "v", h.now).Forecast(capability, .5, wildcard)
	return f.Success + f.Bonus
}

func TestForecastOrder(t *testing.T) {
	const good, bad = ledger.ResultGood, ledger.ResultBad
	last := 2.0
	for _, c := range []struct {
		name string
		h    *history
	}{
		{"a new version of a bad agent", new(history).add("a:b", "old", bad, 50)},
		{"perfect", new(history).add("a:b", "v", good, 200)},
		{"8 of 10", new(history).add("a:b", "v", bad, 2).add("a:b", "v", good, 8)},
		{"perfect until three failures", new(history).add("a:b", "v", good, 200).add("a:b", "v", bad, 3)},
		{"good only at other tasks", new(history).add("a:b", "v", bad, 10).add("a:easy", "v", good, 100)},
	} {
		if got := c.h.bound("a:b", true); got >= last {
			t.Errorf("%s ranks at %.2f, not below %.2f", c.name, got, last)
		} else {
			last = got
		}
	}
}

func TestForecastFollowsAChange(t *testing.T) {
	h := new(history).add("a:b", "v", ledger.ResultGood, 200).add("a:b", "v", ledger.ResultBad, 3)
	if p := newRecord(h.list, "v", h.now).Proof("a:b"); h.bound("a:b", false) > .6 || p.peak(20).Rate() < 1 {
		t.Errorf("the change went unnoticed, or cost autonomy: %+v", p)
	}
	if h.now += minProbationMillis + 1; h.bound("a:b", false) < .95 {
		t.Error("the probation does not end")
	}
}

func TestBadLuckIsTestedSoon(t *testing.T) {
	h := new(history)
	for range 30 {
		h.add("a:b", "v", ledger.ResultBad, 1).add("a:b", "v", ledger.ResultGood, 9)
	}
	if h.add("a:b", "v", ledger.ResultBad, 5); h.bound("a:b", false) > .5 {
		t.Fatal("five failures in a row went unnoticed")
	}
	if h.now += probationResults*1000 + 1; h.bound("a:b", false) < .85 || h.add("a:b", "v", ledger.ResultGood, 1).bound("a:b", false) < .85 {
		t.Error("the agent does not get its work back")
	}
}

func TestScatteredTargetsArePooled(t *testing.T) {
	for _, targets := range []int{10, 1000} {
		good, bad := new(history), new(history)
		for i := range targets {
			good.add(fmt.Sprint("review:", i), "v", ledger.ResultKind(i%10/9), 1)
			bad.add(fmt.Sprint("review:", i), "v", ledger.ResultKind(min(i%4, 1)), 1)
		}
		if g, b := good.bound("review:new", true), bad.bound("review:new", true); g < .85 || b > .6 {
			t.Errorf("after %d targets: %.2f and %.2f", targets, g, b)
		}
	}
}

func TestProof(t *testing.T) {
	h := new(history).add("a:b", "old", ledger.ResultBad, 20).add("a:c", "old", ledger.ResultGood, 50).add("a:b", "v", ledger.ResultGood, 20)
	r := newRecord(h.list, "v", h.now)
	if b, c := r.Proof("a:b"), r.Proof("a:c"); b.Weights != (Weights{20, 0}) || c.Results() != 0 {
		t.Errorf("a new version inherited results: %+v, %+v", b, c)
	}
}

// The pending results of a node and their replicated batch give the same evidence.
func TestBatchMatchesPendingEvidence(t *testing.T) {
	c, x := ledger.NewControl(nil, func([]byte) {}), newTestTallies()
	apply := func(cmd ledger.Command) {
		t.Helper()
		if o, _ := c.Apply(ledger.At{}, cmd.Append(nil), nil); o.Code != ledger.OK {
			t.Fatalf("%T: %+v", cmd, o)
		}
		x.load(c)
	}
	apply(&ledger.ClusterInit{Name: "q", Shards: 2})
	apply(&ledger.Format{Version: ledger.Format3})
	apply(&ledger.AgentRegister{ID: "a", Capabilities: []ledger.CapabilitySpec{{Action: "x", Target: "y"}}})
	apply(&ledger.TalliesImport{Upto: []uint64{0, 0}})
	x.register(c, new(c.AgentAt(0)))
	for i := range uint64(300) {
		events := completions(i+1, "a")
		e := &events[0]
		switch e.Capability, e.Millis = "x:y", int64(i); i {
		case 100:
			e.State = ledger.StateFailed
		case 200:
			e.State, e.Excused = ledger.StateFailed, true
		case 299:
			e.Said, e.Millis = ledger.SaidWrong, 290
		}
		x.Applied(events)
	}
	pending, batch := ledger.CloneEvidence(x.mu.agents["a"].Evidence), x.batch(1)
	apply(batch)
	if got := c.StoredTally("a").Evidence; !reflect.DeepEqual(got, pending) || x.Record("a", 0).Weights != (Weights{296, 2}) || len(batch.Results[0].Results) > 30 {
		t.Errorf("stored %+v, pending %+v, from %+v", got, pending, batch.Results)
	}
}
