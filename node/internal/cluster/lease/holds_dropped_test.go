package lease

import (
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
)

func TestAbandonedLeaseIsNotDenied(t *testing.T) {
	h, id := NewHoldings(time.Now), ledger.NewTaskID(1, 1, 1)
	h.Add(id, "payer", "pay:bank", 7, 60_000, 0)
	h.Abandon(id, "other", 7)
	if !h.HasLease(id, 7) {
		t.Fatal("another agent has removed the lease")
	}
	h.Abandon(id, "payer", 7)
	if held, confirmed := h.HasLease(id, 7), h.ConfirmOrDeny(id, 7, 0); held || !confirmed {
		t.Errorf("held is %v and confirmed is %v, want a confirmed lease that is no longer held", held, confirmed)
	}
}
