//go:build integration

package clustertest_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// pastRetention is the shortest retention, followed by two rounds of deletion.
const pastRetention = 95 * time.Second

// eachWayWithFourShards is like eachWay, but both clusters have four task shards.
func eachWayWithFourShards(t *testing.T, hubNodes int, test func(*testing.T, way)) {
	for name, wayOf := range map[string]func(*linked) way{"down": (*linked).down, "up": (*linked).up} {
		t.Run(name, func(t *testing.T) {
			runLinked(t, nodetest.Options{Nodes: hubNodes, Shards: 4}, func(t *testing.T, l *linked) {
				l.check(l.stop())
				replaced, err := l.hub.Admin.ReplaceSite(t.Context(), shop)
				l.check(err)
				l.file.Token = replaced.Token
				l.site = nodetest.Start(t, nodetest.Options{Nodes: 1, Shards: 4, Config: func(cfg *node.Config) { cfg.AutoApprove = []string{"pay:*"} }})
				l.site.Register("clerk", "count:*", "dose:*", "dose.verify:*")
				l.start()
				test(t, wayOf(l))
			})
		})
	}
}

// keepBriefly gives the origin the shortest retention. extension may be nil.
func (w way) keepBriefly(extension *int64) {
	w.t.Helper()
	minute := time.Minute.Milliseconds()
	w.check(nodetest.Err(w.origin.Admin.SetRetention(w.t.Context(), api.Retention{FleetID: w.fleet, TasksMillis: minute, KeysMillis: minute, ExtensionMillis: extension})))
}

func (w way) cancel(ids ...string) {
	w.t.Helper()
	for _, id := range ids {
		w.check(nodetest.Err(w.origin.Admin.Cancel(w.t.Context(), id, "")))
	}
}

// cancelInOutage cuts the line, and cancels a task that has a copy.
func (w way) cancelInOutage() (id, copyID string) {
	w.t.Helper()
	id = w.origin.Submit(w.spec(w.plain, "unwanted"))
	copyID = w.awaitCopy("unwanted").TaskID
	w.cut()
	w.cancel(id)
	return id, copyID
}

func (w way) expectDeleted(ids ...string) {
	w.t.Helper()
	for _, id := range ids {
		w.origin.ExpectCode("task_not_found", nodetest.Err(w.origin.Admin.Task(w.t.Context(), id, 0)))
	}
}

func TestCancellationOutlastsAnOutageAndItsRetention(t *testing.T) {
	eachWayWithFourShards(t, 3, func(t *testing.T, w way) {
		w.keepBriefly(nil)
		var ids, copies []string
		shards := map[uint32]bool{}
		for len(shards) < 4 {
			key := fmt.Sprint("unwanted-", len(ids))
			id := w.origin.Submit(w.spec(w.plain, key))
			ids = append(ids, id)
			copies = append(copies, w.awaitCopy(key).TaskID)
			shards[w.origin.ShardOf(id)] = true
		}
		w.cut()
		w.hub.Advance(time.Minute) // the link's polls have ended
		neverTaken := w.origin.Submit(w.spec(w.plain, "never-taken"))
		w.cancel(append(ids, neverTaken)...)
		w.hub.Advance(pastRetention)
		w.expectDeleted(neverTaken)
		w.origin.RestartAll()
		w.hub.Advance(time.Minute)
		w.reconnect()
		for _, id := range copies {
			w.receiver.AwaitState(id, "cancelled")
		}
		w.expectDone()
		w.hub.Advance(time.Minute)
		w.expectDeleted(ids...)
	})
}

func TestOnlineLinkDelaysNoDeletion(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		w.keepBriefly(nil)
		completed := w.origin.Submit(w.spec(w.plain, "completed"))
		w.complete(w.work(w.plain), `1`)
		w.expectResult(completed, `1`)
		cancelled := w.origin.Submit(w.spec(w.plain, "cancelled"))
		w.awaitCopy("cancelled")
		w.cancel(cancelled)
		w.hub.Advance(76 * time.Second) // the retention and one round
		w.expectDeleted(completed, cancelled)
	})
}

func TestExtensionLimitsTheWaitForALink(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		w.keepBriefly(new((2 * time.Minute).Milliseconds()))
		id, copyID := w.cancelInOutage()
		w.hub.Advance(pastRetention)
		why, err := w.origin.Admin.Why(t.Context(), id)
		w.check(err)
		if text := fmt.Sprint(why); !strings.Contains(text, "the link of site "+shop) {
			t.Errorf("got the explanation %s, want the link in it", text)
		}
		w.hub.Advance(2 * time.Minute)
		w.expectDeleted(id)
		w.reconnect()
		w.hub.Advance(2 * time.Minute)
		if state := w.receiver.Task(copyID).State; state != "ready" {
			t.Errorf("the copy of a missing original is %s, want ready", state)
		}
	})
}

func TestErasureDoesNotWaitForALink(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		w.keepBriefly(nil)
		id, copyID := w.cancelInOutage()
		w.hub.Advance(pastRetention)
		w.check(nodetest.Err(w.origin.Admin.Erase(t.Context(), id, "")))
		if erased := w.origin.Task(id); !erased.Erased || len(erased.Input) > 0 {
			t.Errorf("the task is %+v, want it erased", erased)
		}
		w.hub.Advance(pastRetention)
		w.reconnect()
		w.receiver.AwaitState(copyID, "cancelled")
	})
}

func TestRemovedSiteKeepsNoCancelledTask(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1, Shards: 4}, func(t *testing.T, l *linked) {
		w := l.down()
		w.keepBriefly(nil)
		id, _ := w.cancelInOutage()
		w.hub.Advance(pastRetention)
		w.expectState(id, "cancelled")
		w.check(w.hub.Admin.RemoveSite(t.Context(), shop))
		w.hub.Advance(30 * time.Second)
		w.expectDeleted(id)
	})
}
