package agents

import (
	"testing"

	"github.com/quorate/quorate/ledger"
)

// Entries replayed after a restart are not counted twice. Entries applied before the file was
// loaded are still counted.
func TestCountsResume(t *testing.T) {
	entry := func(index uint64, agents ...string) (list []ledger.Event) {
		for _, a := range agents {
			b := ledger.Brief{ID: ledger.NewTaskID(2, 1, index), State: ledger.StateCompleted}
			list = append(list, ledger.Event{Brief: b, From: ledger.StateReady, Index: index, Agent: a, Settled: true})
		}
		return list
	}
	first := newTracker(func() int64 { return 1 })
	first.resume(nil)
	for _, e := range [][]ledger.Event{entry(7, "a"), entry(8, "a", "b"), entry(9, "b")} {
		first.applied(e)
	}
	k := first.kept()
	if k == nil || first.kept() != nil {
		t.Fatal("the file is written as often as there is news")
	}
	next := newTracker(func() int64 { return 2 })
	next.applied(entry(8, "a", "b"))
	next.applied(entry(10, "a"))
	next.resume(k)
	next.applied(entry(9, "b"))
	next.applied(entry(11, "b", "b"))
	for agent, want := range map[string]uint64{"a": 3, "b": 4} {
		if got, _ := next.Of(agent); got.Completed != want {
			t.Errorf("%s: %d completed, want %d", agent, got.Completed, want)
		}
	}
}
