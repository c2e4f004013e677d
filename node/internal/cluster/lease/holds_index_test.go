package lease

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/chaos/testseed"
	"github.com/quorate/quorate/ledger"
)

func TestHoldingsIndexLeasesByAgent(t *testing.T) {
	h, r := NewHoldings(time.Now), testseed.Rand(1, 2)
	for step := range uint64(3000) {
		id, agent := ledger.NewTaskID(1, 1000, r.Uint64N(40)), fmt.Sprint(r.IntN(4))
		switch r.IntN(12) {
		case 0:
			h.DropAgent(agent)
		case 1:
			h.Orphans(agent, nil)
		case 2, 3, 4:
			h.Drop(id, step)
		default:
			h.Add(id, agent, "", step/8, 1000, 0) // the same epoch renews or moves the lease
		}
		listed := 0
		for agent := range h.mu.agents {
			for id, x := range h.leasesOf(agent) {
				if listed++; h.of(id) != x || x.agent != agent {
					t.Fatalf("step %d: agent %s lists task %s, which it does not hold", step, agent, id)
				}
			}
		}
		if listed != h.mu.byTask.count {
			t.Fatalf("step %d: agents list %d of %d leases", step, listed, h.mu.byTask.count)
		}
	}
}

// Each call of ToRenew scans all leases, so the number of calls must not grow with them.
func TestManyLeasesShareRenewalRounds(t *testing.T) {
	const leases, duration = 10_000, 30_000
	h := NewHoldings(time.Now)
	for i := range leases {
		h.Add(ledger.NewTaskID(1, 1000, uint64(i)), "a", "", 1, duration, int64(i))
	}
	rounds, renewed := 0, 0
	for now := int64(leases); now < 2*leases; rounds++ {
		due, next := h.ToRenew(map[string]struct{}{"a": {}}, now)
		renewed, now = renewed+len(due[1]), next
	}
	if rounds > renewEarlyParts/renewParts+1 || renewed < leases {
		t.Errorf("one renewal period took %d rounds and renewed %d of %d leases", rounds, renewed, leases)
	}
}

func TestLostAgentExpiresItsTasksAndActions(t *testing.T) {
	d := NewTable(1, func([]Ready) {})
	d.Lead(1, func(func(ledger.Brief) bool) {})
	d.Open(1, nil, 1)
	for i := range 6 {
		d.Applied([]ledger.Event{{Brief: ledger.Brief{ID: ledger.NewTaskID(1, 1000, uint64(i)), Capability: "a:x", State: ledger.StateRunning,
			Holder: fmt.Sprint(i / 2), Epoch: 1, Self: i%2 == 0, Logged: true, LeaseMillis: 1000}}})
	}
	if cmds := d.Lost("1"); len(cmds) != 2 || len(d.Lost("unknown")) != 0 {
		t.Errorf("got %d expiries, want one task and one action", len(cmds))
	}
	if list, _, _ := d.HeldBy("1"); len(list) != 1 {
		t.Errorf("%d leases count against the agent's limits, want only the task", len(list))
	}
}
