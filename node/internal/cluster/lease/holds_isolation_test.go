package lease

import (
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
)

func TestIsolatedTasksExcludeEachOther(t *testing.T) {
	const none, apart, alone = task.IsolationNone, task.IsolationApart, task.IsolationAlone
	type offer struct {
		level    task.Isolation
		millis   int64
		admitted bool
	}
	for name, offers := range map[string][]offer{
		"apart waits for alone":  {{alone, 0, true}, {apart, aloneMillis, false}, {none, aloneMillis, true}, {apart, exclusiveMillis, true}},
		"alone waits for apart":  {{apart, 0, true}, {alone, drainMillis, false}, {alone, exclusiveMillis, true}},
		"no drain for that wait": {{apart, 0, true}, {alone, 1, false}, {none, drainMillis, true}},
		"alone waits for alone":  {{alone, 0, true}, {alone, aloneMillis, false}, {alone, exclusiveMillis, true}},
		"drain":                  {{none, 0, true}, {alone, 1, false}, {none, 2, false}, {alone, drainMillis, true}},
	} {
		h := NewHoldings(time.Now)
		for i, o := range offers {
			g := Grant{ID: ledger.NewTaskID(1, 1000, uint64(i+1)), Epoch: 1, Isolation: o.level}
			if got := h.Admit(&g, "a", "", o.millis); got != o.admitted {
				t.Errorf("%s: offer %d: admitted is %t, want %t", name, i, got, o.admitted)
			}
		}
	}
}

// An isolation can begin while a handoff is being committed.
func TestCommittedHandoffIsAdmitted(t *testing.T) {
	h := NewHoldings(time.Now)
	h.Admit(&Grant{ID: ledger.NewTaskID(1, 1000, 1), Epoch: 1, Isolation: task.IsolationAlone}, "a", "", 0)
	if !h.Blocked("a", 1) || h.Blocked("a", aloneMillis) || h.Blocked("b", 1) {
		t.Error("want only agent a blocked, and only for aloneMillis")
	}
	if !h.Admit(&Grant{ID: ledger.NewTaskID(1, 1000, 2), Epoch: 1, Handed: true}, "a", "", 1) {
		t.Error("the handed task was refused, want it admitted")
	}
}

func TestIsolationRespectsPriority(t *testing.T) {
	const none, apart, alone = task.IsolationNone, task.IsolationApart, task.IsolationAlone
	const normal, high = ledger.PriorityNormal, ledger.PriorityHigh
	type offer struct {
		level    task.Isolation
		priority ledger.Priority
		millis   int64
		admitted bool
	}
	for name, offers := range map[string][]offer{
		"beside alone":        {{alone, normal, 0, true}, {none, normal, 1, false}, {none, high, 1, true}},
		"suspects still wait": {{alone, normal, 0, true}, {apart, high, 1, false}, {alone, high, 1, false}},
		"during a drain":      {{none, normal, 0, true}, {alone, normal, 1, false}, {none, high, 2, true}, {apart, high, 2, true}},
		"no lower suspect":    {{apart, normal, 0, true}, {alone, high, 1, false}, {apart, normal, probationMillis, false}, {none, normal, probationMillis, true}},
		"drain is extended once": {
			{none, normal, 0, true}, {alone, normal, 1, false}, {none, high, 1000, true}, {none, high, drainMillis, true},
			{alone, normal, drainMillis, false}, {alone, normal, 1000 + drainMillis, true},
		},
	} {
		h := NewHoldings(time.Now)
		for i, o := range offers {
			g := Grant{ID: ledger.NewTaskID(1, 1000, uint64(i+1)), Epoch: 1, Isolation: o.level, Priority: o.priority}
			if got := h.Admit(&g, "a", "", o.millis); got != o.admitted {
				t.Errorf("%s: offer %d: admitted is %t, want %t", name, i, got, o.admitted)
			}
		}
	}
}

func TestRefusedTasksTakeTurnsByPriority(t *testing.T) {
	h := NewHoldings(time.Now)
	running := Grant{ID: ledger.NewTaskID(1, 1000, 100), Epoch: 1, Isolation: task.IsolationAlone}
	h.Admit(&running, "a", "", 0)
	refused := []Grant{
		{Isolation: task.IsolationAlone, Priority: ledger.PriorityNormal},
		{Isolation: task.IsolationApart, Priority: ledger.PriorityNormal},
		{Isolation: task.IsolationAlone, Priority: ledger.PriorityCritical},
		{Isolation: task.IsolationApart, Priority: ledger.PriorityHigh},
		{Isolation: task.IsolationAlone, Priority: ledger.PriorityNormal},
	}
	for i := range refused {
		refused[i].ID = ledger.NewTaskID(1, 1000, uint64(i+1))
		refused[i].Epoch = 1
		h.Admit(&refused[i], "a", "", 1)
	}
	h.Drop(running.ID, running.Epoch)
	for turn, i := range []int{2, 3, 0, 4, 1} {
		got := h.NextIsolated("a", 2).Task
		if got != refused[i].ID || !h.ClaimTurn("a", got) || h.ClaimTurn("a", got) {
			t.Fatalf("turn %d: got task %s, want %s, to be claimed once", turn, got, refused[i].ID)
		}
	}
}

func TestIsolatedTaskDoesNotWaitForItsAncestors(t *testing.T) {
	levels := []task.Isolation{task.IsolationApart, task.IsolationAlone}
	for _, first := range levels {
		for _, second := range levels {
			h := NewHoldings(time.Now)
			var parent ledger.TaskID
			for i, level := range []task.Isolation{first, task.IsolationNone, second} {
				g := Grant{ID: ledger.NewTaskID(1, 1000, uint64(i+1)), Epoch: 1, Isolation: level, Parent: parent}
				if !h.Admit(&g, "a", "", int64(i)) {
					t.Errorf("levels %d and %d: generation %d was refused, want it admitted", first, second, i)
				}
				parent = g.ID
			}
			if stranger := (Grant{ID: ledger.NewTaskID(1, 1000, 9), Epoch: 1, Isolation: task.IsolationAlone}); h.Admit(&stranger, "a", "", 3) {
				t.Errorf("levels %d and %d: an unrelated task was admitted, want it refused", first, second)
			}
		}
	}
}

func TestChildStartsWhileANeighbourWaitsForItsParent(t *testing.T) {
	h := NewHoldings(time.Now)
	parent := Grant{ID: ledger.NewTaskID(1, 1000, 1), Epoch: 1, Isolation: task.IsolationAlone}
	neighbour := Grant{ID: ledger.NewTaskID(1, 1000, 2), Epoch: 1, Isolation: task.IsolationAlone}
	if !h.Admit(&parent, "a", "", 0) || h.Admit(&neighbour, "a", "", 1) {
		t.Fatal("want the parent admitted and its neighbour refused")
	}
	if !h.Admit(&Grant{ID: ledger.NewTaskID(1, 1000, 3), Epoch: 1, Parent: parent.ID}, "a", "", aloneMillis) {
		t.Error("the child was refused, want it admitted")
	}
}
