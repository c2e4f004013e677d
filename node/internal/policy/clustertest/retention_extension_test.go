//go:build integration

package clustertest_test

import (
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestFleetAdminCannotLengthenTheExtension(t *testing.T) {
	inTeam(t, func(w *team) {
		ctx := w.t.Context()
		w.ok(w.apply(w.Admin, false, `{"kind":"retention","fleet_id":"*","tasks_ms":60000,"extension_ms":1000}`))
		setting := api.Retention{FleetID: "pay", TasksMillis: 60000, KeysMillis: 60000}
		w.ok(w.ann.SetRetention(ctx, setting))
		page, err := w.ann.Retentions(ctx)
		w.ok(page, err)
		if got := *page.Retentions[1].EffectiveExtensionMillis; got != 1000 {
			w.t.Errorf("a setting without an extension has %d ms, want the cluster's 1000 ms", got)
		}
		setting.ExtensionMillis = new(int64(1001))
		w.ExpectCode("managed_by_cluster", nodetest.Err(w.ann.SetRetention(ctx, setting)))
		setting.ExtensionMillis = new(int64(0))
		w.ok(w.ann.SetRetention(ctx, setting))
	})
}
