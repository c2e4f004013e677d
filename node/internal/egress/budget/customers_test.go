package budget

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
)

func (c *testCluster) change(command ledger.Command) {
	if o := c.apply(command); o.Code != ledger.OK {
		c.t.Fatalf("%T: %+v", command, o)
	}
	for i := range c.nodes {
		c.node(i).BudgetsChanged()
	}
}

func (c *testCluster) limitCustomers(m ledger.Meter, limit uint64) {
	b := ledger.Budget{Name: "b", Fleet: control.DefaultFleet, Extension: ledger.BudgetExtension{EachCustomer: true}}
	b.SetLimit(m, limit)
	c.change(&ledger.BudgetPutExtended{Budget: b})
}

func (c *testCluster) override(customer string, m ledger.Meter, amount uint64) {
	c.change(&control.BudgetOverride{Budget: "b", Customer: customer, Limits: []control.MeterLimit{{Meter: m, Amount: amount}}})
}

func (c *testCluster) customerAccount(customer string, m ledger.Meter) ledger.Account {
	c.mu.RLock()
	defer c.mu.RUnlock()
	now := time.Now().UnixMilli()
	return c.control.Account(control.CustomerAccount("b", m, customer), m.Window(now), now)
}

func TestCustomersStayWithinTheOverdraftBound(t *testing.T) {
	runCluster(t, ledger.Format9, func(c *testCluster) {
		c.limitCustomers(ledger.MeterTokens, 55)
		var bursts sync.WaitGroup
		for _, customer := range []string{"a", "b", ""} {
			bursts.Go(func() {
				o := &origin{customer: customer, quote: 10, cost: 10, takes: time.Second}
				got := o.burst(c, 30, 3)
				advance(time.Second)
				spent := c.customerAccount(customer, ledger.MeterTokens).Spent
				if got[""] < 6 || got[""] > 8 || got[""]+got["budget_spent"] != 30 || spent != uint64(got[""])*10 {
					t.Errorf("customer %q: got %v and %d spent, want 6 to 8 calls of 10 each", customer, got, spent)
				}
			})
		}
		bursts.Wait()
	})
}

func TestIdleShareOfACustomerGoesToAWaitingNode(t *testing.T) {
	for _, m := range []ledger.Meter{ledger.MeterTokens, ledger.MeterCalls, ledger.MeterOpen} {
		runCluster(t, ledger.Format9, func(c *testCluster) {
			c.limitCustomers(m, 320)
			o := &origin{customer: "a", quote: 1, cost: 1}
			o.burst(c, 1, 1)
			advance(600 * time.Millisecond)
			c.override("a", m, 2) // node 0 holds more than that
			began := time.Now()
			if got := o.call(c.node(1)); got != "" || time.Since(began) > 3*watchEvery {
				t.Errorf("%s: got %q after %s, want a call within %s", m, got, time.Since(began), 3*watchEvery)
			}
		})
	}
}

func TestOverrideAppliesToAHeldShareAtOnce(t *testing.T) {
	runCluster(t, ledger.Format9, func(c *testCluster) {
		c.limitCustomers(ledger.MeterTokens, 10_000)
		a, b := &origin{customer: "a", quote: 10, cost: 10}, &origin{customer: "b", quote: 10, cost: 10}
		expect := func(when string, o *origin, want string) {
			if got := o.call(c.node(0)); got != want {
				t.Errorf("%s: customer %s got %q, want %q", when, o.customer, got, want)
			}
		}
		expect("at first", a, "")
		c.override("a", ledger.MeterTokens, 10)
		expect("after a lower limit", a, "budget_spent")
		expect("after a lower limit", b, "")
		c.override("a", ledger.MeterOpen, 0)
		expect("with a limit of zero", a, "budget_spent")
		if _, err := c.node(0).Admit(t.Context(), Request{Free: true, Call: ledger.Call{Customer: "a"}}); !ConcernsOneCustomer(err) {
			t.Errorf("a free call with a limit of zero: got %v, want a refusal", err)
		}
		c.change(&control.BudgetOverride{Budget: "b", Customer: "a"})
		expect("without an override", a, "")
	})
}

func TestFirstCallsOfCustomersShareTheirCommands(t *testing.T) {
	runCluster(t, ledger.Format9, func(c *testCluster) {
		const customers = 500
		c.limitCustomers(ledger.MeterTokens, 10_000)
		advance(time.Second)
		round := func() (commands uint64, took time.Duration) {
			before, _ := c.counts()
			began := time.Now()
			var calls sync.WaitGroup
			for i := range customers {
				calls.Go(func() { (&origin{customer: fmt.Sprint(i), quote: 10, cost: 10}).call(c.node(0)) })
			}
			calls.Wait()
			after, _ := c.counts()
			return after - before, time.Since(began)
		}
		if commands, _ := round(); commands > 3 {
			t.Errorf("the first calls took %d commands, want at most 3", commands)
		}
		if _, took := round(); took > 0 {
			t.Errorf("the second calls waited %s for the ledger, want no wait", took)
		}
		advance(time.Minute)
		n := c.node(0)
		n.mu.Lock()
		shares := n.countShares()
		n.mu.Unlock()
		if a := c.customerAccount("7", ledger.MeterTokens); shares > 0 || a.Held() > 0 || a.Spent != 20 {
			t.Errorf("after a minute, the node has %d shares and an account is %+v; want no shares, and 20 spent", shares, a)
		}
		advance(2 * time.Hour) // the next day
		n.Sweep(t.Context(), nil)
		n.View(func(state *ledger.Control) {
			for a := range state.Customers(state.Budget("b")).Stored {
				t.Fatalf("the sweep has left %+v", a)
			}
		})
	})
}

func TestCustomersCallsSurviveAKill(t *testing.T) {
	runCluster(t, ledger.Format9, func(c *testCluster) {
		c.limitCustomers(ledger.MeterTokens, 10_000)
		(&origin{customer: "a", quote: 10, cost: 7}).burst(c, 3, 1)
		c.start(0, c.copyDisk(0, true))
		advance(2 * time.Second)
		if a := c.customerAccount("a", ledger.MeterTokens); a.Used() != 21 || a.Held() != 0 {
			t.Errorf("got %+v, want 21 spent and no share", a)
		}
	})
}
