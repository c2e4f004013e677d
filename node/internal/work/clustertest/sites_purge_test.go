//go:build integration

package clustertest_test

import (
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client/link"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestPurgeWaitsForTheRemovalOfALink(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		if w.origin == w.site {
			w.check(nodetest.Err(w.site.Admin.PutFleet(t.Context(), api.Fleet{FleetID: w.fleet})))
		}
		id := w.origin.Submit(w.spec(w.plain, "k"))
		copied := w.awaitCopy("k")
		purge := func() error { return nodetest.Err(w.origin.Admin.PurgeFleet(t.Context(), w.fleet)) }
		w.origin.ExpectCode("fleet_in_use", purge())
		w.expectState(id, "running")

		w.cut()
		w.check(nodetest.Err(w.origin.Admin.Cancel(t.Context(), id, "")))
		w.origin.ExpectCode("fleet_in_use", purge()) // the link holds nothing, but the copy can still run
		w.reconnect()
		w.receiver.AwaitState(copied.TaskID, "cancelled")

		w.check(w.origin.Admin.RemoveSite(t.Context(), shop))
		w.hub.Advance(2 * time.Minute)
		w.check(purge())
	})
}

func TestPurgeIncludesASiteThatNeverConnected(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		l.check(nodetest.Err(l.hub.Admin.AddSite(t.Context(), api.NewSite{Name: "unused"})))
		l.check(nodetest.Err(l.hub.Admin.PurgeFleet(t.Context(), "unused")))
	})
}

func TestLinkExplainsItsRemovalAtTheDevice(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		l.check(l.stop())
		l.check(l.site.Admin.RemoveSite(t.Context(), shop))
		const want = "was removed on this device"
		if err := link.Run(t.Context(), l.config(l.site)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the link ended with %v, want %q", err, want)
		}
	})
}
