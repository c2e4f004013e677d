package proxy

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/ledger"
)

// Nodes that draw shares spend the whole budget and no more, even if one crashes.
func TestSharesOfABudget(t *testing.T) {
	control := ledger.NewControl(nil, func([]byte) {})
	const now = 1_790_000_000_000
	index := uint64(0)
	at := int64(now)
	apply := func(c ledger.Command) ledger.Outcome {
		index++
		o, _ := control.Apply(ledger.At{Index: index, TimeMillis: at}, c.Append(nil), nil)
		if o.Code != ledger.OK {
			t.Fatalf("%T: %+v", c, o)
		}
		return o
	}
	apply(&ledger.Format{Version: ledger.Format2})
	apply(&ledger.ClusterInit{Name: "q", Shards: 2, Members: []ledger.Node{{RaftID: 1, NodeID: "n1"}, {RaftID: 2, NodeID: "n2"}, {RaftID: 3, NodeID: "n3"}}})
	b := &ledger.Budget{Name: "b", Limits: [ledger.NumMeters]uint64{ledger.MeterTokens: 1600}}
	apply(&ledger.BudgetPut{Budget: *b})
	ask := func(node uint64) draw {
		return func(_ context.Context, c *ledger.BudgetDraw) (uint64, error) {
			c.Node = node
			return apply(c).Epoch, nil
		}
	}
	idle := share(b) // a node that makes only one call
	if ok, err := idle.take(t.Context(), 10, func() int64 { return at }, ask(3)); !ok || err != nil {
		t.Fatal(ok, err)
	}
	idle.settle(10, 10, at)
	back := idle.tend(at + idleMillis + 1)
	if back == nil || back.Back != 90 || idle.tend(at+idleMillis+2) != nil {
		t.Fatalf("of a share of 100, of which 10 were used, %+v is given back", back)
	}
	back.Node = 3
	apply(back)
	draws := 0
	spend := func(node uint64, most int) (calls int) {
		p := share(b)
		for ; calls < most; calls++ {
			ok, err := p.take(t.Context(), 10, func() int64 { return now }, func(_ context.Context, c *ledger.BudgetDraw) (uint64, error) {
				draws++
				c.Node = node
				return apply(c).Epoch, nil
			})
			if err != nil {
				t.Fatal(err)
			}
			if !ok {
				break
			}
			p.settle(10, 12, now) // actual usage exceeds the estimate
		}
		return calls
	}
	died, rest := spend(1, 5), spend(2, 1000)
	if spent := (died + rest) * 12; died != 5 || spent > 1590+12 || spent < 1590-100-24 || draws > 20 {
		t.Errorf("%d and %d calls took %d of 1600, with %d draws", died, rest, spent, draws)
	}
}

func share(b *ledger.Budget) *budgetShare {
	p := shareTable{list: map[shareKey]*budgetShare{}}
	return p.of(b, "", ledger.MeterTokens)
}

// After the pause, queued calls resume one at a time in priority order.
func TestQueueOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l waitQueue
		now := func() int64 { return time.Now().UnixMilli() }
		l.hold(now() + 5000)
		began := time.Now()
		order := make(chan int, 3)
		for _, urgency := range []int{0, 3, 1} {
			place := l.place()
			go func() {
				if l.wait(t.Context(), urgency, place, now) {
					order <- urgency
				}
			}()
		}
		gone, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if l.wait(gone, 3, l.place(), now) {
			t.Error("a call went on during the pause")
		}
		for _, want := range []int{3, 1, 0} {
			if got := <-order; got != want {
				t.Errorf("%d goes on, want %d", got, want)
			}
		}
		if took := time.Since(began); took < 5*time.Second || took > 7*time.Second || !l.open(now()) {
			t.Errorf("after %s", took)
		}
		time.Sleep(time.Second) // let the releasing goroutine exit
	})
}
