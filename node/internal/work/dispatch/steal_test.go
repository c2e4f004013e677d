package dispatch

import (
	"testing"

	"github.com/quorate/quorate/node/api"
)

func TestDeliveryLargerThanTheLeaseCall(t *testing.T) {
	var s agentSlot
	taken := s.deliver([]api.Lease{{Epoch: 1}, {Epoch: 2}, {Epoch: 3}})
	if got := s.takeDelivery(1); len(got) != 1 || got[0].Epoch != 1 {
		t.Fatalf("a call for one task got %+v, want the first lease", got)
	}
	select {
	case <-taken:
		t.Fatal("the delivery counts as collected, so nobody would return its other leases")
	default:
	}
	if got := s.withdraw(taken); len(got) != 2 || got[0].Epoch != 2 {
		t.Errorf("withdrew %+v, want the other two leases", got)
	}
}
