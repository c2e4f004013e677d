package streak

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/ledger"
)

func everyFleet(string) bool { return true }

func event(state ledger.State, capability string, millis int64) []ledger.Event {
	return []ledger.Event{{Brief: ledger.Brief{Fleet: "f", Capability: capability, State: state}, From: ledger.StateRunning, Agent: "a", Index: uint64(millis), Millis: millis}}
}

func TestSuccessOnAnotherNodeEndsAStreak(t *testing.T) {
	var leader, follower, other Recorder
	failing := func() []Streak {
		return Merge(append(append(leader.Report(9, everyFleet), follower.Report(9, everyFleet)...), other.Report(9, everyFleet)...))
	}
	for millis := int64(1); millis <= Threshold; millis++ {
		if got := failing(); len(got) != 0 {
			t.Errorf("after %d failures on two replicas: %+v, want no streak", millis-1, got)
		}
		leader.TasksChanged(1, event(ledger.StateReady, "a:b", millis))
		follower.TasksChanged(1, event(ledger.StateReady, "a:b", millis))
	}
	other.TasksChanged(2, event(ledger.StateCompleted, "c:d", 4))
	if got := failing(); len(got) != 1 || len(got[0].Failures) != Threshold {
		t.Errorf("after a success of another capability: %+v, want one streak of %d", got, Threshold)
	}
	other.TasksChanged(2, event(ledger.StateCompleted, "a:b", 5))
	if got := failing(); len(got) != 0 {
		t.Errorf("after a success in another shard: %+v, want no streak", got)
	}
}

func TestMemoryIsBounded(t *testing.T) {
	var r Recorder
	for i := range int64(2 * maxSuccesses) {
		r.TasksChanged(1, event(ledger.StateCompleted, fmt.Sprint("good:", i), i+1))
		r.TasksChanged(1, event(ledger.StateFailed, fmt.Sprint("bad:", i), i+1))
		r.TasksChanged(1, event(ledger.StateFailed, "bad:always", i+1))
	}
	kept := len(r.failures[Key{Attempt, "f", "bad:always"}])
	if len(r.successes) != maxSuccesses || len(r.failures) != MaxStreaks || kept != MaxFailures {
		t.Errorf("%d successes, %d streaks and %d failures, want %d, %d and %d", len(r.successes), len(r.failures), kept, maxSuccesses, MaxStreaks, MaxFailures)
	}
}

func TestSuccessAllocatesNothing(t *testing.T) {
	var r Recorder
	events := event(ledger.StateCompleted, "a:b", 1)
	allocations := testing.AllocsPerRun(100, func() {
		events[0].Millis++
		r.TasksChanged(1, events)
	})
	if allocations != 0 {
		t.Errorf("%g allocations for a completion, want 0", allocations)
	}
}
