package sites

import (
	"testing"

	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
)

func TestMissingMarkProvesNothingAfterARestore(t *testing.T) {
	for cause, want := range map[string]bool{task.CancelledWhileRunning: true, "the cluster was restored while it was performed": false} {
		var effect api.Task
		effect.CancelRequested = true
		effect.LastError = cause
		if got := cancelledUnsent(&effect); got != want {
			t.Errorf("a cancelled effect with the error %q counts as unsent: %t, want %t", cause, got, want)
		}
	}
}
