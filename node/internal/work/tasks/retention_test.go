package tasks

import (
	"testing"

	"github.com/quorate/quorate/ledger"
)

func TestOneEvictionDeletesFewSteps(t *testing.T) {
	for steps, want := range map[uint32]int{0: retentionPage, 10: retentionPage, 1000: 9, ledger.MaxTaskSteps: 1} {
		page := ledger.Page{Tasks: make([]ledger.Task, retentionPage)}
		for i := range page.Tasks {
			page.Tasks[i] = ledger.Task{ID: ledger.NewTaskID(1, 1, uint64(i)), Steps: ledger.StepSummary{Seq: steps}}
		}
		limitSteps(&page)
		if cut := want < retentionPage; len(page.Tasks) != want || page.More != cut || cut && page.Next != page.Tasks[want-1].ID {
			t.Errorf("with %d steps each: %d tasks, more: %v, next: %s", steps, len(page.Tasks), page.More, page.Next)
		}
	}
}
