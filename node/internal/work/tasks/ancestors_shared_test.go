package tasks

import (
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

func TestSharedTaskWithoutUndoStepsIsKeptForAnUnfinishedCaller(t *testing.T) {
	for _, until := range []int64{0, 7, stillNeeded} {
		a := ancestry{read: func(ledger.TaskID) ancestor { return ancestor{neededUntil: until} }}
		var shared api.Task
		shared.Callers = []string{ledger.NewTaskID(1, 1, 1).String()}
		shared.CompletedAt = new(time.UnixMilli(1))
		if got, want := a.neededBy(&shared) == shared.Callers[0], until == stillNeeded; got != want {
			t.Errorf("caller needed until %d: got %v, want %v", until, got, want)
		}
	}
}
