package lease

import (
	"testing"

	"github.com/quorate/quorate/ledger"
)

func TestCountReadsOnlyChangedSpans(t *testing.T) {
	const tasks, cutoff = 40 * spanSlots, 5000
	brief := func(i int, state ledger.State) ledger.Brief {
		return ledger.Brief{ID: ledger.NewTaskID(1, 1, uint64(i)), Fleet: []string{"f", "g"}[i%2], Capability: "a:b", State: state, ReadyMillis: int64(tasks - i)}
	}
	d := NewTable(1, func([]Ready) {})
	d.Unpacked = 0
	d.Lead(1, func(yield func(ledger.Brief) bool) {
		for i := range tasks {
			yield(brief(i, ledger.StateReady))
		}
	})
	d.Open(1, nil, 1)
	d.countClasses()
	d.Applied([]ledger.Event{{Brief: brief(tasks-1, ledger.StateCancelled)}})
	counts, read := d.countClasses()
	want := TableCounts{Queued: tasks/2 - 1, Offered: tasks/2 - 1, Oldest: 3}
	if got := *counts[taskClass{"g", "a:b"}]; got != want || read > 2*spanSlots {
		t.Errorf("counted %+v in %d slots; want %+v in at most %d", got, read, want, 2*spanSlots)
	}
	overdue := 0
	read = d.EachWaiting(func(oldest, newest int64) bool { return oldest < cutoff && cutoff <= newest }, func(b *ledger.Brief, tasks int) {
		if b.ReadyMillis < cutoff {
			overdue += tasks
		}
	})
	if overdue != cutoff-2 || read > 2*spanSlots {
		t.Errorf("found %d overdue tasks in %d slots; want %d in at most %d", overdue, read, cutoff-2, 2*spanSlots)
	}
}
