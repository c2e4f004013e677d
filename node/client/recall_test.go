package client

import (
	"testing"

	"github.com/quorate/quorate/node/api"
)

// On a busy host, a recall can arrive before the goroutine of a free slot has taken the task.
func TestIdleAgentAsksAgainAfterARecall(t *testing.T) {
	w := idle(t, WorkConfig{Concurrency: 1, Credit: 1})
	w.hello()
	w.mu.busy++ // as startWork does
	w.calls.Add(1)
	w.take([]api.Lease{{TaskID: "t", Epoch: 1}})
	w.recall("t", 1)
	if m, _ := w.message(false); m == nil || len(m.Returned) != 1 {
		t.Errorf("after the recall: got %v, want the returned task", m)
	}
	<-w.wake
	w.work()
	if m, _ := w.message(false); m == nil || m.Credit != 1 || len(w.wake) == 0 {
		t.Errorf("with a free slot: got %v and %d wakeups of the writer, want one credit and one wakeup", m, len(w.wake))
	}
}
