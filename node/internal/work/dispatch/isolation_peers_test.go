package dispatch

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

func TestContestedIsolationRefusesItsGrantAtTheLimit(t *testing.T) {
	for contested, want := range map[int]bool{maxIsolationSyncs - 1: true, maxIsolationSyncs: false} {
		synctest.Test(t, func(t *testing.T) {
			holds := lease.NewHoldings(time.Now)
			syncs := 0
			now := func() time.Time { // each sync reads the clock once, just before it finishes
				syncs++
				if syncs <= contested {
					holds.ReportIsolation(lease.IsolationQuery{Agent: "a", Takeover: true}, time.Now().UnixMilli())
				}
				return time.Now()
			}
			router := &route.Router{Ctx: t.Context(), Cfg: &route.Settings{Now: now}, Control: &route.ControlMachine{}}
			router.Control.Mu.Control = ledger.NewControl(nil, func([]byte) {})
			router.Contacts.Store(new([]lease.NodeRef))
			d := &Dispatcher{router: router, holds: holds}
			grant := lease.Grant{ID: ledger.NewTaskID(1, 1000, 1), Epoch: 1, LeaseMillis: 1000, Isolation: task.IsolationAlone}
			done := d.prepareAdmission("a", []lease.Grant{grant})
			defer done()
			got := holds.Admit(&grant, "a", "x:y", time.Now().UnixMilli())
			if got != want || syncs != maxIsolationSyncs {
				t.Errorf("%d takeovers by a peer: admitted %t after %d syncs, want %t after %d", contested, got, syncs, want, maxIsolationSyncs)
			}
		})
	}
}
