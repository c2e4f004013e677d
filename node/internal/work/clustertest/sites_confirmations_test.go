//go:build integration

package clustertest_test

import (
	"context"
	"encoding/json"
	"log"
	"net/http"
	"net/http/httputil"
	"net/url"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/link"
	"github.com/quorate/quorate/node/internal/nodetest"
)

const (
	untilIdle    = 3 * time.Minute  // a link without tasks then compares only once an hour
	untilDeleted = 76 * time.Second // the shortest retention and one round
)

// submitUndoable submits an ordinary task whose rollback also crosses the link.
func (w way) submitUndoable() string {
	s := w.spec(w.plain, "undoable")
	s.Rollback = json.RawMessage(`{"action":"` + w.plain + `"}`)
	return w.origin.Submit(s)
}

func (w way) rollBack(id string) {
	w.t.Helper()
	w.check(nodetest.Err(w.origin.Admin.Rollback(w.t.Context(), id, "ann", "")))
	w.complete(w.work(w.plain), `null`)
	w.origin.AwaitState(id, "rolled_back")
}

// A link of 0.5.0 sends no stopped_ms. While it has a task, it compares at least once a minute.
func TestOlderLinkDelaysNoDeletion(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, l *linked) {
		w := l.up()
		w.keepBriefly(nil)
		id, _ := w.cancelInOutage()
		w.check(w.stop())
		w.hub.Advance(pastRetention)
		w.expectState(id, "cancelled")
		w.check(nodetest.Err(w.origin.Admin.LinkCompare(t.Context(), api.LinkCompare{LinkRef: api.LinkRef{Site: shop}})))
		w.hub.Advance(30 * time.Second)
		w.expectDeleted(id)
	})
}

func TestComparisonWithoutAStopKeepsTheCancelledTask(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, l *linked) {
		w := l.down()
		w.keepBriefly(nil)
		id, copyID := w.cancelInOutage()
		w.check(w.stop())
		w.hub.Advance(pastRetention)
		w.reconnect()

		target, err := url.Parse(l.site.Nodes[0].URL)
		w.check(err)
		proxy := httputil.NewSingleHostReverseProxy(target)
		proxy.ErrorLog = log.New(t.Output(), "", 0)
		proxy.Transport = l.site.NewHost().HTTP().Transport
		var refused atomic.Int64
		var healthy atomic.Bool
		address, host := l.site.Mock(http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/v1/links/exchange" && !healthy.Load() {
				refused.Add(1)
				out.WriteHeader(http.StatusBadGateway)
				return
			}
			proxy.ServeHTTP(out, r)
		}))
		cfg := l.config(l.site)
		cfg.Site = host.Client(client.Config{URLs: []string{address}, OnlyURLs: true})
		l.site.Go(func(ctx context.Context) { _ = link.Run(ctx, cfg) })
		w.hub.Advance(2 * time.Minute)
		if refused.Load() == 0 {
			t.Fatal("the link sent no stop, want at least one")
		}
		w.expectState(id, "cancelled")
		healthy.Store(true)
		w.hub.Advance(time.Minute)
		w.receiver.AwaitState(copyID, "cancelled")
	})
}

func TestRollbackOfACompletedTaskWaitsForNoLink(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		id := w.submitUndoable()
		w.complete(w.work(w.plain), `1`)
		w.expectResult(id, `1`)
		w.hub.Advance(untilIdle)
		w.rollBack(id)
		w.cut()
		w.keepBriefly(nil)
		w.hub.Advance(untilDeleted)
		w.expectDeleted(id)
	})
}

func TestIdleLinkDelaysNoDeletion(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		id := w.submitUndoable()
		w.awaitCopy("undoable")
		w.cancel(id)
		w.hub.Advance(untilIdle)
		w.rollBack(id)
		w.keepBriefly(nil)
		w.hub.Advance(untilDeleted)
		w.expectDeleted(id)
	})
}

func TestIdleLinkConfirmsToANewLeader(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 3, Shards: 2}, func(t *testing.T, l *linked) {
		w := l.down()
		w.check(w.stop())
		id := w.origin.Submit(w.spec(w.plain, "cancelled"))
		w.hub.AwaitPlacement()
		w.file.Addresses = []string{w.hub.Follower(w.hub.ShardOf(id)).URL} // so that the link's session continues
		w.start()
		w.awaitCopy("cancelled")
		w.cancel(id)
		w.hub.Advance(untilIdle)
		w.hub.Leader(w.hub.ShardOf(id)).Stop()
		w.keepBriefly(nil)
		w.hub.Advance(pastRetention)
		w.expectDeleted(id)
	})
}

func TestOnlineLinkDelaysNoDeletionAfterOtherEnds(t *testing.T) {
	for name, end := range map[string]func(way) string{
		"timed out": func(w way) string {
			s := w.spec(w.plain, "late")
			s.Deadline = new(time.Now().Add(untilIdle))
			id := w.origin.Submit(s)
			w.hub.Advance(untilIdle)
			w.origin.AwaitState(id, "timed_out")
			return id
		},
		"cancelled before the link took it": func(w way) string {
			s := w.spec(w.plain, "early")
			s.NotBefore = new(time.Now().Add(time.Hour))
			id := w.origin.Submit(s)
			w.hub.Advance(untilIdle)
			w.cancel(id)
			return id
		},
		"cancelled after its copy finished": func(w way) string {
			id := w.origin.Submit(w.spec(w.plain, "finished"))
			copied := w.work(w.plain)
			w.cut()
			w.complete(copied, `1`)
			w.cancel(id)
			w.reconnect()
			return id
		},
		"cancelled and resolved by a person": func(w way) string {
			s := w.spec(w.effect, "doubted")
			s.Verify = json.RawMessage(`{"person":"*"}`)
			id := w.origin.Submit(s)
			w.work(w.effect)
			w.cancel(id)
			w.hub.Advance(untilIdle)
			w.check(nodetest.Err(w.origin.Admin.Resolve(w.t.Context(), id, api.Resolution{As: "completed", Evidence: "the meter"})))
			return id
		},
	} {
		t.Run(name, func(t *testing.T) {
			runLinked(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, l *linked) {
				w := l.down()
				minute := time.Minute.Milliseconds()
				w.check(nodetest.Err(w.origin.Admin.SetRetention(t.Context(), api.Retention{FleetID: w.fleet, TasksMillis: minute, KeysMillis: minute, DeadLettersMillis: &minute})))
				id := end(w)
				w.hub.Advance(pastRetention)
				w.expectDeleted(id)
			})
		})
	}
}
