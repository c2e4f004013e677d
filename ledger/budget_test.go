package ledger

import "testing"

// TestApplyAllocations limits the allocations of a submit plus its completion: the stored spec and
// result, and the amortized growth of slabs and tables. Records share one buffer and must not
// allocate.
func TestApplyAllocations(t *testing.T) {
	const lifecycleBudget = 3
	const lifecycles = 1 << 13
	log := benchLog(lifecycles, false)
	s := NewTasks(1, newMemCold(), func([]byte) {})
	s.Apply(At{}, (&AuditFormat{Version: recordVersion2}).Append(nil), nil)
	events := make([]Event, 0, 16)
	next := 0
	got := testing.AllocsPerRun(lifecycles-1, func() { // plus one warm-up run
		for range 2 {
			var o Outcome
			if o, events = s.Apply(At{Index: uint64(next), Term: 1, TimeMillis: 1_790_000_000_000}, log[next], events[:0]); o.Code != OK {
				t.Fatal(o)
			}
			next++
		}
	})
	t.Logf("%.0f allocations a lifecycle", got)
	if got > lifecycleBudget {
		t.Errorf("applying a lifecycle allocates %.0f times, want at most %d", got, lifecycleBudget)
	}
}
