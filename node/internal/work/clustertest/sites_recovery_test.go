//go:build integration

package clustertest_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// retryAtReceiver fails a task's copy, and retries it once the original has failed. It returns the original's ID.
func (w way) retryAtReceiver(action string) string {
	id := w.origin.Submit(w.spec(action, "retried"))
	first := w.work(action)
	w.failForGood(first)
	w.origin.AwaitState(id, "failed")
	w.check(nodetest.Err(w.receiver.Admin.Retry(w.t.Context(), first.TaskID)))
	return id
}

func TestLinkVerifiesAnEffectThatBothClustersRetried(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		id := w.retryAtReceiver(w.effect)
		w.check(nodetest.Err(w.origin.Admin.Retry(t.Context(), id)))
		w.hub.Advance(15 * time.Second)
		w.receiver.Settle("clerk", w.work(w.effect), api.Settlement{Verdict: api.VerdictUnknown, Error: "no response"})
		w.complete(w.work(w.effect+".verify"), `{"happened":true,"result":1}`)
		w.expectResult(id, `1`)
		w.expectDone()
	})
}

func TestLinkedRetrySurvivesARestoreOfTheReceiver(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		id := w.retryAtReceiver(w.plain)
		w.check(w.stop())
		w.receiver.Restore(node.RestoreConfig{Backup: w.receiver.Backup(), ClusterKey: w.receiver.Key()})
		w.start()
		w.complete(w.work(w.plain), `1`)
		w.expectResult(id, `1`)
		w.expectDone()
	})
}

func TestLinkedRetryReachesAnOriginRestoredBeforeTheFailure(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		id := w.origin.Submit(w.spec(w.effect, "retried"))
		first := w.work(w.effect)
		w.hub.Advance(time.Second)
		w.check(w.stop())
		w.failForGood(first)
		w.hub.Advance(time.Second)
		w.check(nodetest.Err(w.receiver.Admin.Retry(t.Context(), first.TaskID)))
		w.complete(w.work(w.effect), `1`)
		w.origin.Restore(node.RestoreConfig{Backup: w.origin.Backup(), ClusterKey: w.origin.Key()})
		w.start()
		w.expectResult(id, `1`)
		w.expectDone()
	})
}

func TestLinkedCommandIgnoresTheSitesOwnKey(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		w := l.down()
		own := w.spec(w.plain, "order-17")
		own.FleetID = w.receiverFleet
		l.site.Submit(own)
		w.complete(w.work(w.plain), `"own"`)
		id := l.hub.Submit(w.spec(w.plain, "order-17"))
		w.complete(w.work(w.plain), `"command"`)
		w.expectResult(id, `"command"`)
	})
}

func TestLinkAcceptsAnOlderBackupAfterATokenRotation(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		backup := node.RestoreConfig{Backup: l.site.Backup()}
		for _, key := range []string{"first restore", "second restore"} {
			l.restartWithToken(l.rotateToken())
			l.check(l.stop())
			l.site.Restore(backup)
			l.start()
			l.expectCrossing(key)
		}
	})
}

func TestLinkedRunningCopySurvivesAClockCorrection(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		var behind atomic.Int64
		behind.Store(int64(72 * time.Hour))
		l.moveTo(nodetest.Options{Nodes: 1, Config: func(cfg *node.Config) {
			cfg.Now = func() time.Time { return time.Now().Add(-time.Duration(behind.Load())) }
		}})
		w := l.down()
		begin := func(action string) (string, api.Lease) {
			s := w.spec(action, action)
			s.Deadline = new(time.Now().Add(2 * time.Hour))
			return w.origin.Submit(s), w.work(action)
		}
		plain, interrupted := begin(w.plain)
		effect, running := begin(w.effect)
		behind.Store(0)
		l.hub.Advance(3 * time.Minute)
		again := w.work(w.plain)
		if again.TaskID != interrupted.TaskID {
			t.Errorf("task %s continues, want the first copy %s", again.TaskID, interrupted.TaskID)
		}
		w.complete(again, `1`)
		w.expectResult(plain, `1`)
		w.complete(running, `2`)
		w.expectResult(effect, `2`)
		if n := w.runReady(); n != 0 {
			t.Errorf("%d tasks ran again, want none", n)
		}
	})
}

func TestLinkIsOfflineAfterABootWithoutUplink(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		l.check(l.stop())
		ref := api.LinkRef{Site: shop}
		cfg := l.config(l.site)
		site, err := l.site.Admin.LinkConnect(t.Context(), api.LinkConnect{LinkRef: ref, Inbound: cfg.Take, Outbound: cfg.Send})
		l.check(err)
		lastBeforeCrash := api.LinkStatus{LinkRef: ref, Generation: site.Identity.Generation, Online: true}
		l.check(l.site.Admin.LinkStatus(t.Context(), lastBeforeCrash))
		l.cut()
		l.site.RestartAll()
		l.start()
		list, err := l.site.Admin.Sites(t.Context())
		if err != nil || len(list.Links) != 1 || list.Links[0].State != api.SiteOffline {
			t.Errorf("the site lists %+v, %v; want a link that is offline", list.Links, err)
		}
	})
}
