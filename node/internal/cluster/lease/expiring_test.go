package lease

import "testing"

// The expiry never commits here, as on a leader that has been deposed. The verdict must therefore not be final.
func TestProposedExpiryBlocksRenewalsUntilTheNextTerm(t *testing.T) {
	f := newWaitFixture(0)
	l := f.lease()
	renewal := &RenewRequest{ID: l.ID, Agent: l.Agent, Epoch: l.Epoch}
	for _, millis := range []int64{2 * f.brief.LeaseMillis, 2 * ProposeAgainMs} {
		if due := f.advance(millis); len(due) != 1 {
			t.Fatalf("got the commands %v, want one expiry", due)
		}
		if _, v := f.Renew(renewal, f.now); v != ClaimExpiring {
			t.Errorf("got verdict %d, want ClaimExpiring", v)
		}
	}
	f.lead(2, nil)
	if _, v := f.Renew(renewal, f.now); v != ClaimValid {
		t.Errorf("in the next term, got verdict %d, want ClaimValid", v)
	}
}
