package trust

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/ledger"
)

// completions returns the events of a log entry of shard 1.
func completions(index uint64, agents ...string) (list []ledger.Event) {
	for _, a := range agents {
		b := ledger.Brief{ID: ledger.NewTaskID(1, 1, index), State: ledger.StateCompleted}
		list = append(list, ledger.Event{Brief: b, From: ledger.StateReady, Index: index, Agent: a, Settled: true})
	}
	return list
}

func newTestTallies() *Tallies { return NewTallies(func() int64 { return 1 }) }

func wantCompleted(t *testing.T, of *Tallies, a, b uint64) {
	t.Helper()
	if got := [2]uint64{of.Of("a").Completed, of.Of("b").Completed}; got != [2]uint64{a, b} {
		t.Errorf("a and b completed %v, want %d and %d", got, a, b)
	}
}

// Entries replayed after a restart are not counted twice.
func TestCountsResume(t *testing.T) {
	first := newTestTallies()
	first.Applied(completions(7, "a"))
	first.Applied(completions(8, "a", "b"))
	k := first.saved()
	if k == nil || first.saved() != nil {
		t.Fatal("the file must be written once per change")
	}
	next := newTestTallies()
	next.resume(k, nil, 0)
	next.Applied(completions(8, "a", "b"))
	next.Applied(completions(9, "b", "b"))
	wantCompleted(t, next, 2, 3)
}

// A replica counts each attempt once, whether it is ahead of a batch, behind it, or restarts.
func TestBatchesCountOnce(t *testing.T) {
	c := ledger.NewControl(nil, func([]byte) {})
	leader, ahead, behind := newTestTallies(), newTestTallies(), newTestTallies()
	apply := func(x ledger.Command) {
		t.Helper()
		if o, _ := c.Apply(ledger.At{}, x.Append(nil), nil); o.Code != ledger.OK {
			t.Fatalf("%T: %+v", x, o)
		}
		for _, replica := range []*Tallies{leader, ahead, behind} {
			replica.load(c)
		}
	}
	apply(&ledger.ClusterInit{Name: "q", Shards: 2})
	apply(&ledger.Format{Version: ledger.Format3})
	for _, id := range []string{"a", "b"} {
		apply(&ledger.AgentRegister{ID: id, Capabilities: []ledger.CapabilitySpec{{Action: "x", Target: "y"}}})
	}
	apply(&ledger.TalliesImport{Upto: []uint64{0, 0}})
	leader.Applied(completions(5, "a", "a", "b"))
	ahead.Applied(completions(5, "a", "a", "b"))
	ahead.Applied(completions(6, "b"))
	apply(leader.batch(1))
	behind.Applied(completions(5, "a", "a", "b"))
	wantCompleted(t, leader, 2, 1)
	wantCompleted(t, behind, 2, 1)
	wantCompleted(t, ahead, 2, 2)
	if leader.batch(1) != nil || behind.batch(1) != nil {
		t.Error("a batch without new attempts")
	}
	restarted := newTestTallies()
	restarted.resume(ahead.saved(), nil, 0)
	restarted.load(c)
	apply(restarted.batch(1))
	wantCompleted(t, leader, 2, 2)
	wantCompleted(t, ahead, 2, 2)
}

func TestPendingLimits(t *testing.T) {
	x := newTestTallies()
	for i := range uint64(maxBatchAgents + 1) {
		x.Applied(completions(i+1, fmt.Sprint(i)))
	}
	if c := x.batch(1); len(c.Tallies) != maxBatchAgents || c.To != maxBatchAgents || len(x.wake) != 0 {
		t.Errorf("a batch of %d agents up to index %d", len(c.Tallies), c.To)
	}
	for i := range uint64(maxPending) {
		x.Applied(completions(maxBatchAgents+2+i, "a"))
	}
	if n := len(x.shard(1).pending); n > maxPending || len(x.wake) != 1 {
		t.Errorf("%d pending attempts, %d requests for a batch", n, len(x.wake))
	}
	wantCompleted(t, x, maxPending, 0)
}

func TestOwnTaskBeforeRegistration(t *testing.T) {
	x, events := newTestTallies(), completions(1, "a", "a")
	events[0].Submitter, events[1].Submitter = "own", "other"
	x.Applied(events)
	x.register(ledger.NewControl(nil, func([]byte) {}), &ledger.Agent{ID: "a", Membership: ledger.Membership{Deployment: "f/a", RegisteredBy: "own", Version: "1"}})
	if got := x.batch(1).Results; len(got) != 1 || len(got[0].Results) != 1 || got[0].Results[0].N != 1 {
		t.Errorf("%+v, want one result", got)
	}
}

func TestWithdrawalFromASlowerShard(t *testing.T) {
	list := ledger.AddResults(nil, "x:y", "1", ledger.Results{Millis: 9, N: 1})
	for _, kind := range []ledger.ResultKind{ledger.ResultGood, ledger.ResultJudged, ledger.ResultWrongWithdrawn} {
		list = ledger.AddResults(list, "x:y", "1", ledger.Results{Kind: kind, Millis: 5, N: 1})
	}
	if e := list[0]; e.Good != ledger.ResultWeight || e.Bad+e.Wrong != 0 {
		t.Errorf("%+v, want one good result", e)
	}
}
