package budget

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate/quorate/ledger"
)

func TestSweepKeepsAccountsOfUnfinishedTasks(t *testing.T) {
	runCluster(t, ledger.Format3, func(c *testCluster) {
		c.setLimit(ledger.MeterTaskTokens, 10)
		for i := range c.nodes {
			c.node(i).kill() // idle days would take long to simulate
		}
		charge := func(m ledger.Meter, of string) ledger.ShareUpdate {
			return ledger.ShareUpdate{AccountID: ledger.AccountID{Budget: "b", Meter: m, Of: of}, Window: m.Window(time.Now().UnixMilli()), Spent: 1}
		}
		c.apply(&ledger.Spending{Node: 1, Number: 1 << 60, Updates: []ledger.ShareUpdate{charge(tokens, ""), charge(ledger.MeterTaskTokens, "running")}})
		advance(time.Second)
		for i := range crowdedAccounts + 100 {
			c.apply(&ledger.Spending{Node: 2, Number: 1<<60 + uint64(i), Updates: []ledger.ShareUpdate{charge(ledger.MeterTaskTokens, fmt.Sprintf("t%06d", i))}})
		}
		live := &testNode{c: c, ctx: c.t.Context()}
		k := New(Config{Cluster: live, FS: vfs.NewMem()})
		for _, step := range []struct {
			wait time.Duration
			want int
		}{{0, crowdedAccounts + 102}, {time.Hour, crowdedAccounts}, {7 * 24 * time.Hour, 1}} {
			advance(step.wait)
			for range crowdedAccounts/sweepTasks + 1 {
				k.Sweep(c.t.Context(), func(_ context.Context, task string) bool { return task != "running" })
			}
			if got := len(c.control.StoredAccounts("b")); got != step.want {
				t.Errorf("after another %v, %d accounts are left; want %d", step.wait, got, step.want)
			}
		}
	})
}
