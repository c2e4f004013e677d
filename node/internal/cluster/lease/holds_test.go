package lease

import (
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
)

// After a node reports that it does not hold a lease, it rejects a late delivery of that lease,
// because the task may have been reassigned.
func TestAdmitRejectsLeaseAfterReport(t *testing.T) {
	h := NewHoldings(time.Now)
	id, other := ledger.NewTaskID(3, 1000, 1), ledger.NewTaskID(4, 1000, 2)
	lease := func(id ledger.TaskID, term, n uint64, logged bool) *Grant {
		return &Grant{ID: id, Epoch: term<<EpochTermShift | n, LeaseMillis: 1000, Logged: logged}
	}
	if !h.Admit(lease(id, 5, 1, false), "a", "", 0) {
		t.Fatal("a first lease is refused")
	}
	if list := h.Told(3, 7, 9); len(list) != 1 || list[0].Agent != "a" || list[0].Node != 9 {
		t.Fatalf("told %+v", list)
	}
	if got := h.Told(4, 7, 9); len(got) != 0 {
		t.Fatalf("told %+v of another shard", got)
	}
	for _, c := range []struct {
		name string
		g    *Grant
		want bool
	}{
		{"older than what the leader of term 7 was told", lease(id, 6, 9, false), false},
		{"of another shard, older", lease(other, 6, 9, false), false},
		{"in the log", lease(other, 6, 9, true), true},
		{"of term 7", lease(id, 7, 1, false), true},
	} {
		if got := h.Admit(c.g, "a", "", 0); got != c.want {
			t.Errorf("%s: admitted=%v", c.name, got)
		}
	}
	h.Told(3, 6, 9) // a report for an older term has no effect
	if h.Admit(lease(id, 6, 99, false), "a", "", 0) {
		t.Error("a lease of term 6 after a report for term 7")
	}

	third := ledger.NewTaskID(3, 1000, 3)
	epoch := uint64(8)<<EpochTermShift | 5
	if h.ConfirmOrDeny(third, epoch, 0) {
		t.Error("it holds what it was not given")
	}
	if h.Admit(&Grant{ID: third, Epoch: epoch}, "a", "", 1) || h.Admit(&Grant{ID: third, Epoch: epoch, Logged: true}, "a", "", 1) {
		t.Error("taken after it was denied")
	}
	if !h.Admit(&Grant{ID: third, Epoch: epoch + 1}, "a", "", 1) || !h.ConfirmOrDeny(third, epoch+1, 1) {
		t.Error("a newer lease is refused")
	}
	h.ConfirmOrDeny(other, 1, deniedMillis+2)
	if len(h.mu.word.denied) != 1 {
		t.Errorf("%d denials are kept, want the newest", len(h.mu.word.denied))
	}
}
