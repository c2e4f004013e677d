package lease

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/quorate/quorate/chaos/testseed"
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/sched"
)

// A handle is valid for one task and one generation. A stale handle yields no lease, whether it
// predates a steal, a leader change or the reuse of its slot.

func TestStaleHandles(t *testing.T) {
	seed := testseed.Value()
	if err := accountForHandles(seed, func(*Table) {}); err != nil {
		t.Errorf("seed %d: %v", seed, err)
	}
}

// TestLostGeneration checks that accountForHandles detects planted bugs.
func TestLostGeneration(t *testing.T) {
	for what, plant := range map[string]func(*slot){
		"generations are not counted": func(s *slot) { s.gen = 0 },
		"generations wrap at once":    func(s *slot) { s.gen &= 1 },
	} {
		if err := accountForHandles(1, func(d *Table) {
			for _, s := range d.mu.slots {
				plant(s)
			}
		}); err == nil {
			t.Errorf("%s: not noticed", what)
		}
	}
}

// accountForHandles randomly submits, leases, fails and finishes tasks, and replays every handle
// ever issued. It calls plant after each step.
func accountForHandles(seed uint64, plant func(*Table)) error {
	type ticket struct {
		handle sched.Handle
		id     ledger.TaskID
		turn   int
	}
	rng := rand.New(rand.NewPCG(seed, 0))
	var tickets []ticket
	turn, leased, open := map[ledger.TaskID]int{}, map[ledger.TaskID]uint64{}, []ledger.TaskID{}
	var d *Table
	d = NewTable(1, func(list []Ready) {
		for _, r := range list {
			id := d.mu.slots[uint32(r.Handle)].brief.ID
			turn[id]++
			tickets = append(tickets, ticket{r.Handle, id, turn[id]})
		}
	})
	d.Now = func() int64 { return scriptStart }
	brief := func(id ledger.TaskID, state ledger.State, epoch uint64) ledger.Brief {
		return ledger.Brief{ID: id, Fleet: "f", Capability: "do:it", State: state, LeaseMillis: 60_000, Epoch: epoch}
	}
	term := uint64(1)
	lead := func() {
		d.Lead(term, func(fn func(ledger.Brief) bool) {
			for _, id := range open {
				fn(brief(id, ledger.StateReady, leased[id]))
			}
		})
		d.Open(term, nil, scriptStart)
	}
	lead()
	held := func(id ledger.TaskID) bool { return d.mu.slots[*d.mu.byID.find(&id)-1].lease.Agent != "" }
	for n := range 20_000 {
		switch k := rng.IntN(100); {
		case k < 30 && len(open) < 50:
			id := ledger.NewTaskID(1, scriptStart, uint64(n))
			open = append(open, id)
			d.Applied([]ledger.Event{{Brief: brief(id, ledger.StateReady, 0)}})
		case k < 45 && len(open) > 0: // finishes
			i := rng.IntN(len(open))
			id := open[i]
			open[i] = open[len(open)-1]
			open = open[:len(open)-1]
			d.Applied([]ledger.Event{{Brief: brief(id, ledger.StateCompleted, d.mu.slots[*d.mu.byID.find(&id)-1].epoch)}})
			turn[id]++
		case k < 55 && len(open) > 0: // fails, and is ready again
			id := open[rng.IntN(len(open))]
			leased[id] = d.mu.slots[*d.mu.byID.find(&id)-1].epoch
			d.Applied([]ledger.Event{{Brief: brief(id, ledger.StateReady, leased[id])}})
		case k == 99 && rng.IntN(10) == 0:
			term++
			lead()
		case len(tickets) > 0:
			x := tickets[rng.IntN(len(tickets))]
			wants := turn[x.id] == x.turn && !held(x.id)
			got := d.LeaseTo([]sched.Handle{x.handle}, "a", 1, scriptStart, nil)
			switch {
			case len(got) > 0 && got[0].ID != x.id:
				return fmt.Errorf("step %d: a handle of %s leased %s", n, x.id, got[0].ID)
			case len(got) > 0 && !wants:
				return fmt.Errorf("step %d: %s was leased by a handle of turn %d, in turn %d", n, x.id, x.turn, turn[x.id])
			case len(got) == 0 && wants:
				return fmt.Errorf("step %d: %s was not leased by its handle", n, x.id)
			}
		}
		plant(d)
	}
	return nil
}
