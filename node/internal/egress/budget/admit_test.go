package budget

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/quorate/quorate/ledger"
)

const tokens = ledger.MeterTokens

func TestBurstSpendsTheBudgetAndNoMore(t *testing.T) {
	for _, x := range []struct{ limit, quote, cost uint64 }{{5000, 1000, 1000}, {5000, 100_000, 1000}, {5500, 1000, 1000}, {50_000, 3000, 1000}, {50e6, 3e6, 3e6}} {
		for _, nodes := range []int{1, 3} {
			t.Run(fmt.Sprint(x, nodes), func(t *testing.T) {
				runCluster(t, ledger.Format3, func(c *testCluster) {
					c.setLimit(tokens, x.limit)
					o := &origin{quote: x.quote, cost: x.cost, takes: 300 * time.Millisecond}
					got := o.burst(c, 200, nodes)
					advance(time.Second)
					bill := uint64(got[""]) * x.cost
					if a := c.account(tokens); bill < x.limit || bill >= x.limit+uint64(nodes)*x.cost || got[""]+got["budget_spent"] != 200 || a.Spent != bill {
						t.Errorf("%v, %+v", got, a)
					}
				})
			})
		}
	}
}

func TestBoundHoldsThroughKillsAndLostMessages(t *testing.T) {
	for range 10 {
		runCluster(t, ledger.Format3, func(c *testCluster) {
			const limit = 200_000
			c.setLimit(ledger.MeterMonthTokens, limit)
			c.lossy.Store(true)
			o := &origin{quote: 1000, cost: 1000, takes: 400 * time.Millisecond}
			var callers sync.WaitGroup
			for i := range 12 {
				callers.Go(func() {
					for o.call(c.node(i%3)) != "budget_spent" {
						advance(rand.N(100 * time.Millisecond))
					}
				})
			}
			for range 12 {
				advance(rand.N(time.Second))
				i := rand.N(3)
				disk := c.copyDisk(i, true)
				advance(rand.N(200 * time.Millisecond))
				c.start(i, disk)
			}
			callers.Wait()
			advance(time.Minute)
			// A call that was admitted just before a kill is recorded, but never sent.
			a, bill := c.account(ledger.MeterMonthTokens), uint64(o.calls.Load())*o.cost
			if _, recorded := c.counts(); a.Spent < max(bill, limit) || a.Spent >= limit+3*o.cost || a.Spent != uint64(recorded)*o.cost || a.Lost+a.Held() > 0 {
				t.Errorf("the bill is %d, %d calls are recorded, and the account is %+v", bill, recorded, a)
			}
		})
	}
}

func TestLargeBudgetNeedsNoCommandPerCall(t *testing.T) {
	runCluster(t, ledger.Format3, func(c *testCluster) {
		c.setLimit(tokens, 1e12)
		o := &origin{quote: 5000, cost: 100, takes: 10 * time.Millisecond}
		before, _ := c.counts()
		for range 100 {
			o.burst(c, 50, 1)
		}
		c.node(0).Flush(c.t.Context())
		if entries, calls := c.counts(); calls != 5000 || entries-before > 25 || o.widest.Load() != 50 {
			t.Errorf("%d calls took %d commands, with %d at a time", calls, entries-before, o.widest.Load())
		}
		if a := c.account(tokens); a.Spent != 500_000 || a.Held() != 0 {
			t.Errorf("after a shutdown: %+v", a)
		}
	})
}

func TestFirstCallsDoNotWait(t *testing.T) {
	runCluster(t, ledger.Format4, func(c *testCluster) {
		c.setLimit(tokens, 50_000)
		o, began := &origin{quote: 100, cost: 50, takes: 50 * time.Second}, time.Now()
		if got := o.burst(c, 200, 3); got[""] != 200 || time.Since(began) > o.takes+time.Second {
			t.Errorf("%v after %v", got, time.Since(began))
		}
	})
}

func TestOverdraftIsTheExcessOfCallsInFlight(t *testing.T) {
	runCluster(t, ledger.Format4, func(c *testCluster) {
		c.setLimit(tokens, 5000)
		o := &origin{quote: 500, cost: 1000, takes: 8 * time.Second}
		if got := o.burst(c, 200, 3); got[""] < 10 || got[""] > 10+3 {
			t.Errorf("%v", got)
		}
	})
}

func TestLoweringRecallsShares(t *testing.T) {
	runCluster(t, ledger.Format3, func(c *testCluster) {
		c.setLimit(tokens, 1e6)
		o := &origin{quote: 1000, cost: 1000}
		o.burst(c, 3, 3)
		c.setLimit(tokens, 5000)
		if got := o.burst(c, 90, 3); got[""] != 2 {
			t.Errorf("after lowering: %v", got)
		}
		c.setLimit(tokens, 7000)
		if got := o.burst(c, 90, 3); got[""] != 2 {
			t.Errorf("after raising: %v", got)
		}
		advance(time.Hour)
		if got := o.burst(c, 90, 3); got[""] != 7 {
			t.Errorf("on the next day: %v", got)
		}
	})
}

func TestConcurrencySlotsMoveBetweenNodes(t *testing.T) {
	runCluster(t, ledger.Format3, func(c *testCluster) {
		c.setLimit(ledger.MeterOpen, 2)
		o := &origin{takes: time.Second}
		var stop atomic.Bool
		var callers sync.WaitGroup
		for range 3 {
			callers.Go(func() {
				for !stop.Load() && o.call(c.node(0)) == "" {
				}
			})
		}
		advance(45 * time.Second) // longer than a share that is not renewed
		began := time.Now()
		if code := o.call(c.node(1)); code != "" || time.Since(began) > 4*o.takes {
			t.Errorf("%q after %v", code, time.Since(began))
		}
		stop.Store(true)
		callers.Wait()
		if got := o.burst(c, 60, 3); got[""] != 60 || o.widest.Load() != 2 {
			t.Errorf("%v, with %d at a time", got, o.widest.Load())
		}
	})
}

func TestCallsPerMinute(t *testing.T) {
	runCluster(t, ledger.Format3, func(c *testCluster) {
		c.setLimit(ledger.MeterCalls, 40)
		o := &origin{takes: 20 * time.Second}
		for range 2 {
			if got := o.burst(c, 100, 3); got[""] != 40 || got["budget_spent"] != 60 {
				t.Errorf("%v", got)
			}
			advance(41 * time.Second)
		}
	})
}

func TestShareOfALostNodeCountsAsSpent(t *testing.T) {
	for _, disk := range []string{"intact", "empty", "outdated"} {
		runCluster(t, ledger.Format3, func(c *testCluster) {
			c.setLimit(tokens, 100_000)
			o := &origin{quote: 1000, cost: 1000}
			o.call(c.node(2))
			disks := map[string]vfs.FS{"empty": vfs.NewMem(), "outdated": c.copyDisk(2, false)}
			advance(time.Second)
			o.call(c.node(2))
			disks["intact"] = c.copyDisk(2, true)
			advance(time.Second)
			a := c.account(tokens)
			held := a.Held()
			if got := o.burst(c, 200, 1); held < 1000 || held > 100_000/8 || uint64(got[""]) != (99_999-held)/1000 || got["budget_busy"] > 0 {
				t.Errorf("%s: the node held %d, and the others got %v", disk, held, got)
			}
			c.start(2, disks[disk])
			advance(time.Second)
			spent, lost := uint64(o.calls.Load())*1000, uint64(0)
			if disk != "intact" {
				spent, lost = spent-1000, held
			}
			if a = c.account(tokens); a.Spent != spent || a.Lost != lost || a.Holder(3).Held > 0 {
				t.Errorf("%s: got %+v, want %d spent and %d lost", disk, a, spent, lost)
			}
		})
	}
}

func TestRestartedNodeCatchesUpBeforeItsFirstCall(t *testing.T) {
	runCluster(t, ledger.Format3, func(c *testCluster) {
		n := c.node(0)
		n.kill() // it cannot catch up
		if _, err := n.Admit(c.t.Context(), Request{}); err == nil {
			t.Error("a node that may not know every budget admitted a call")
		}
	})
}

func TestBudgetsWorkDuringAnUpgrade(t *testing.T) {
	runCluster(t, ledger.Format2, func(c *testCluster) {
		c.setLimit(tokens, 20_000)
		o := &origin{quote: 1000, cost: 1000, takes: 100 * time.Millisecond}
		if got := o.burst(c, 30, 1); got[""] != 20 || got["budget_spent"] != 10 {
			t.Errorf("before the upgrade: %v", got)
		}
		advance(time.Second)
		c.apply(&ledger.Format{Version: ledger.Format3})
		c.setLimit(tokens, 25_000)
		if got := o.burst(c, 30, 3); got[""] != 5 {
			t.Errorf("after the upgrade: %v", got)
		}
	})
}

func TestUnrecordedCallsAreLimited(t *testing.T) {
	runCluster(t, ledger.Format4, func(c *testCluster) {
		n := &testNode{c: c, ctx: c.t.Context()}
		n.Keeper = New(Config{Cluster: n, FS: vfs.NewMem()}) // it does not run, so it records nothing
		n.open()
		n.finished = make([]*entry, maxUnrecorded-1)
		for _, want := range []string{"", "calls_full"} {
			if got := new(origin).call(n); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		}
	})
}

func TestRemainderWaitsForCallsInFlight(t *testing.T) {
	for _, calls := range []int{15, 100} {
		runCluster(t, ledger.Format5, func(c *testCluster) {
			c.setLimit(tokens, 200_000)
			o := &origin{quote: 16_384, cost: 20_000, takes: 20 * time.Second}
			got := o.burst(c, calls, 3)
			if entries, _ := c.counts(); got[""] != 12 || got["budget_spent"] != calls-12 || entries > 200 {
				t.Errorf("%d calls: got %v with %d commands, want 12 admitted with at most 200", calls, got, entries)
			}
		})
	}
}
