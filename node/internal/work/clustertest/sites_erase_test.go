package clustertest_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// completeUnreported stops the link, and completes a copy.
func (w way) completeUnreported(result string) (original string, copied api.Lease) {
	original = w.origin.Submit(w.spec(w.plain, "k"))
	copied = w.work(w.plain)
	w.hub.Advance(time.Second)
	w.check(w.stop())
	w.complete(copied, result)
	w.hub.Advance(5 * time.Second)
	return original, copied
}

func TestErasureReportsAResultThatAwaitsItsLink(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		id, copied := w.completeUnreported(`"personal"`)
		w.receiver.ExpectCode("bad_state", nodetest.Err(w.receiver.Admin.Erase(t.Context(), copied.TaskID, "request 7")))
		if got := w.receiver.Task(copied.TaskID); !got.Erased {
			t.Errorf("the copy has the input %s, want it erased", got.Input)
		}
		w.start()
		w.expectResult(id, `"personal"`)
		w.expectDone()
		w.check(nodetest.Err(w.receiver.Admin.Erase(t.Context(), copied.TaskID, "request 7")))
	})
}

func TestErasureIncludesTheCarrierOfARemovedLink(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		_, copied := w.completeUnreported(`"personal"`)
		w.check(w.receiver.Admin.RemoveSite(t.Context(), shop))
		w.check(nodetest.Err(w.receiver.Admin.Erase(t.Context(), copied.TaskID, "request 7")))
		if got := w.receiver.Task(copied.ParentTaskID); !got.Erased {
			t.Errorf("the carrier is %s and keeps the result, want it erased", got.State)
		}
	})
}
