package lease

import (
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/sched"
)

// From the admission of an offer until the log records the sender's lease, the lease table neither
// ends nor moves that lease. Accepting the offer fences it.
func TestOffering(t *testing.T) {
	handles := map[ledger.TaskID]sched.Handle{}
	var d *Table
	d = NewTable(1, func(list []Ready) {
		for _, r := range list {
			handles[d.mu.slots[uint32(r.Handle)].brief.ID] = r.Handle
		}
	})
	const now = scriptStart
	id := taskNamed("a")
	brief := ledger.Brief{ID: id, Fleet: "f", Capability: "do:it", State: ledger.StateReady, LeaseMillis: 60_000}
	d.Lead(3, func(func(ledger.Brief) bool) {})
	if _, _, v := d.AdmitOffer(id, "w1", 2<<EpochTermShift|1, now); v != ClaimNotLeader {
		t.Fatalf("a lease table without the leases of earlier terms: %v", v)
	}
	d.Open(3, nil, now)
	d.Applied([]ledger.Event{{Brief: brief}})
	g := d.LeaseTo([]sched.Handle{handles[id]}, "w1", 9, now, nil)[0]
	if _, _, v := d.AdmitOffer(id, "w2", g.Epoch, now); v != ClaimStale {
		t.Errorf("another's task: %v", v)
	}
	if assigned, started, v := d.AdmitOffer(id, "w1", g.Epoch, now+5); v != ClaimValid || assigned != now || started != now+5 {
		t.Errorf("assigned %d, started %d, %v", assigned, started, v)
	}
	if _, done := d.GiveBack(id, g.Epoch); !done || d.mu.slots[0].lease.Agent != "w1" {
		t.Error("the lease was given back behind the offer")
	}
	if moved, _, _ := d.Move(&MoveRequest{From: "w1", To: "w3", Caps: []string{"*:*"}, Tasks: []WireGrant{{ID: id, Epoch: g.Epoch}}}, "n", now); len(moved) > 0 {
		t.Error("the lease was stolen behind the offer")
	}
	d.mu.slots[0].lease.Progress = []byte(`1`)

	brief.State, brief.Logged, brief.Holder, brief.Epoch = ledger.StateRunning, true, "w1", g.Epoch
	d.Applied([]ledger.Event{{Brief: brief, From: ledger.StateReady, Agent: "w1", Handoff: &ledger.Handoff{State: ledger.HandoffOffered}}})
	if l, _, ok := d.Overlay(id); !ok || l.Assigned != now || string(l.Progress) != "1" {
		t.Errorf("the sender's lease is %+v", l)
	}
	brief.Holder, brief.Epoch, brief.Attempts = "w2", g.Epoch+1, 1
	d.Applied([]ledger.Event{{Brief: brief, From: ledger.StateRunning, Agent: "w2", Handoff: &ledger.Handoff{State: ledger.HandoffAccepted}}})
	if _, v := d.Renew(&RenewRequest{ID: id, Agent: "w1", Node: 9, Epoch: g.Epoch}, now); v != ClaimStale {
		t.Errorf("the sender renews after the receiver accepted: %v", v)
	}
	if _, v := d.Renew(&RenewRequest{ID: id, Agent: "w2", Node: 9, Epoch: g.Epoch + 1}, now); v != ClaimValid {
		t.Errorf("the receiver renews: %v", v)
	}
	if d.mu.slots[0].tried != nil {
		t.Error("the receiver passes for an agent that failed")
	}
}
