//go:build integration

package clustertest_test

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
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

func TestErasureReportsAResultInASecondCarrier(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		id := w.origin.Submit(w.spec(w.plain, "k"))
		w.receiver.Settle("clerk", w.work(w.plain), api.Settlement{Verdict: api.VerdictFail, Error: "broken", NoRetry: true})
		w.origin.AwaitState(id, "failed")
		w.check(nodetest.Err(w.origin.Admin.Retry(t.Context(), id)))
		w.completeUnreported(`"personal"`)
		w.receiver.ExpectCode("bad_state", nodetest.Err(w.receiver.Admin.Erase(t.Context(), id, "request 7")))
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

func (w way) expectErased(want bool, copies ...api.Lease) {
	w.t.Helper()
	for _, l := range copies {
		if got := w.receiver.Task(l.TaskID).Erased; got != want {
			w.t.Errorf("the copy of %s with the key %s: erased is %t, want %t", l.Action, l.IdempotencyKey, got, want)
		}
	}
}

// startRollback returns the copy of a completed effect, and the running copy of its rollback.
func (w way) startRollback(key string) (effect, undo api.Lease) {
	s := w.spec(w.effect, key)
	s.Rollback = json.RawMessage(`{"action":"` + w.plain + `"}`)
	id := w.origin.Submit(s)
	effect = w.work(w.effect)
	w.complete(effect, `1`)
	w.expectResult(id, `1`)
	w.check(nodetest.Err(w.origin.Admin.Rollback(w.t.Context(), id, "ann", "")))
	return effect, w.work(w.plain)
}

func TestErasureIncludesTheCopyOfARollback(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		other, otherUndo := w.startRollback("other")
		w.complete(otherUndo, `null`)
		effect, undo := w.startRollback("e")
		erase := func() error { return nodetest.Err(w.receiver.Admin.Erase(t.Context(), effect.TaskID, "request 7")) }
		w.receiver.ExpectCode("bad_state", erase())
		w.hub.Advance(time.Second)
		w.check(w.stop())
		w.complete(undo, `"personal"`)
		for range 2 { // the carrier has the result
			w.receiver.ExpectCode("bad_state", erase())
		}
		w.start()
		w.expectDone()
		w.check(erase())
		w.expectErased(true, effect, undo)
		w.expectErased(false, other, otherUndo)
	})
}

func TestErasureIncludesTheCopyOfAVerifier(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		w := l.down()
		backup := l.site.Backup()
		id := w.origin.Submit(w.spec(w.effect, "e"))
		w.work(w.effect)
		l.check(l.stop())
		l.site.Restore(node.RestoreConfig{Backup: backup})
		l.start()
		verifier := w.work(w.effect + ".verify")
		w.complete(verifier, `false`)
		effect := w.work(w.effect)
		w.complete(effect, `1`)
		w.expectResult(id, `1`)
		w.expectDone()
		w.check(nodetest.Err(w.receiver.Admin.Erase(t.Context(), effect.TaskID, "request 7")))
		w.expectErased(true, effect, verifier)
	})
}

func TestErasureIncludesTheCopiesOfRetries(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		id := w.origin.Submit(w.spec(w.plain, "k"))
		first := w.work(w.plain)
		latest := first
		for range 2 {
			w.receiver.Settle("clerk", latest, api.Settlement{Verdict: api.VerdictFail, Error: "broken", NoRetry: true})
			w.origin.AwaitState(id, "failed")
			w.expectDone()
			w.check(nodetest.Err(w.receiver.Admin.Erase(t.Context(), first.TaskID, "request 7")))
			w.expectErased(true, latest)
			w.check(nodetest.Err(w.origin.Admin.Retry(t.Context(), id)))
			latest = w.work(w.plain)
		}
		w.complete(latest, `1`)
		w.origin.Submit(w.spec(w.plain, "k~4"))
		unrelated := w.work(w.plain)
		w.complete(unrelated, `1`)
		w.expectDone()
		w.check(nodetest.Err(w.receiver.Admin.Erase(t.Context(), first.TaskID, "request 7")))
		w.expectErased(true, latest)
		w.expectErased(false, unrelated)
	})
}

func TestErasureIncludesTheCopiesThatAGateAskedFor(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		s := w.spec(w.plain, "k")
		s.Gate = json.RawMessage(`{"expression":"result == 2"}`)
		id := w.origin.Submit(s)
		refused := w.work(w.plain)
		w.complete(refused, `1`)
		accepted := w.work(w.plain)
		w.complete(accepted, `2`)
		w.expectResult(id, `2`)
		w.expectDone()
		w.check(nodetest.Err(w.receiver.Admin.Erase(t.Context(), refused.TaskID, "request 7")))
		w.expectErased(true, refused, accepted)
	})
}

func TestErasureIncludesTheCopiesOfAWorkflow(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, l *linked) {
		w := l.up()
		w.origin.Register("till", "sell:*")
		id := w.origin.Submit(w.spec("sell", "sale"))
		workflow := w.origin.Lease("till")
		call := func(name, undo string) api.Lease {
			steps := []api.StepRequest{{Name: undo, Undo: true, Task: new(w.spec(w.plain, ""))}, {Name: name, Task: new(w.spec(w.plain, ""))}}
			w.check(nodetest.Err(w.origin.Admin.SaveSteps(t.Context(), id, api.StepsRequest{AgentID: "till", Epoch: workflow.Epoch, Steps: steps})))
			copied := w.work(w.plain)
			w.complete(copied, `"personal"`)
			w.expectDone()
			return copied
		}
		first := call("item", "item!undo")
		second := call("item~2", "item!undo~2")
		w.origin.Settle("till", workflow, api.Settlement{Verdict: api.VerdictFail, Error: "broken", NoRetry: true})
		secondUndo := w.work(w.plain)
		w.complete(secondUndo, `null`)
		firstUndo := w.work(w.plain)
		w.complete(firstUndo, `null`)
		w.expectDone()
		w.check(nodetest.Err(w.receiver.Admin.Erase(t.Context(), second.TaskID, "request 7")))
		w.expectErased(false, first, firstUndo)
		w.check(nodetest.Err(w.receiver.Admin.Erase(t.Context(), id, "request 7")))
		w.expectErased(true, first, firstUndo, second, secondUndo)
	})
}

func TestErasureByTheIDOfTheOriginal(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1, Shards: 8}, func(t *testing.T, l *linked) {
		w := l.down()
		copies := map[string]api.Lease{}
		for _, key := range []string{"", "a", "b", "c", "d", "e"} { // also in shards that the site lacks
			id := w.origin.Submit(w.spec(w.plain, key))
			copies[id] = w.work(w.plain)
			w.complete(copies[id], `1`)
		}
		w.expectDone()
		for id, copied := range copies {
			w.expectErased(false, copied)
			w.check(nodetest.Err(w.receiver.Admin.Erase(t.Context(), id, "request 7")))
			w.expectErased(true, copied)
		}
	})
}

func TestErasureFindsTheRollbackOfADeletedCopy(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		w.check(nodetest.Err(w.receiver.Admin.SetRetention(t.Context(), api.Retention{FleetID: w.receiverFleet, TasksMillis: 60_000, KeysMillis: 60_000})))
		s := w.spec(w.effect, "e")
		s.Rollback = json.RawMessage(`{"action":"` + w.plain + `"}`)
		id := w.origin.Submit(s)
		effect := w.work(w.effect)
		w.complete(effect, `1`)
		w.hub.Advance(5 * time.Minute)
		w.receiver.ExpectCode("task_not_found", nodetest.Err(w.receiver.Admin.Task(t.Context(), effect.TaskID, 0)))
		w.check(nodetest.Err(w.origin.Admin.Rollback(t.Context(), id, "ann", "")))
		undo := w.work(w.plain)
		w.complete(undo, `null`)
		w.expectDone()
		w.check(nodetest.Err(w.receiver.Admin.Erase(t.Context(), id, "request 7")))
		w.expectErased(true, undo)
	})
}

func TestErasureSparesTheCopyOfATaskThatOnlyNamesItsParent(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		parent := w.origin.Submit(w.spec(w.plain, "parent"))
		w.complete(w.work(w.plain), `1`)
		s := w.spec(w.plain, "other")
		s.ParentTaskID = parent
		other := w.origin.Submit(s)
		copied := w.work(w.plain)
		w.complete(copied, `1`)
		w.expectDone()
		w.check(nodetest.Err(w.receiver.Admin.Erase(t.Context(), parent, "request 7")))
		w.expectErased(false, copied)
		w.check(nodetest.Err(w.receiver.Admin.Erase(t.Context(), other, "request 8")))
		w.expectErased(true, copied)
	})
}

func TestErasureIncludesWhatACopySentBack(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, l *linked) {
		down, up := l.down(), l.up()
		id := l.hub.Submit(down.spec(down.plain, "order"))
		atSite := down.work(down.plain)
		s := up.spec(up.plain, "receipt")
		s.CreatorTaskID = atSite.TaskID
		l.site.Submit(s)
		atHub := up.work(up.plain)
		up.complete(atHub, `"personal"`)
		down.complete(atSite, `1`)
		up.expectDone()
		l.check(nodetest.Err(l.hub.Admin.Erase(t.Context(), id, "request 7")))
		up.expectErased(true, atHub)
	})
}
