package lease

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/ledger"
)

func TestSuspendedTasksHaveTimersButNoSlots(t *testing.T) {
	d := NewTable(1, func([]Ready) {})
	brief := func(n uint64, due, deadline int64) ledger.Brief {
		return ledger.Brief{ID: ledger.NewTaskID(1, 1, n), Fleet: "f", Capability: "a:b", State: ledger.StateSubmitted, Suspended: true, NotBeforeMillis: due, DeadlineMillis: deadline}
	}
	d.Lead(1, func(yield func(ledger.Brief) bool) { _ = yield(brief(1, 0, 0)) && yield(brief(2, 500, 0)) })
	d.Open(1, nil, 0)
	resumed := brief(5, 0, 0)
	resumed.State, resumed.Suspended = ledger.StateReady, false
	d.Applied([]ledger.Event{{Brief: brief(3, 900, 700)}, {Brief: brief(4, 100, 0)}, {Brief: brief(4, 9000, 0)}, {Brief: brief(5, 100, 0)}, {Brief: resumed}})
	counts := map[string]*TableCounts{}
	if d.Counts(counts); counts["a:b"].Delayed != 4 || counts["a:b"].Queued != 1 || len(d.mu.slots) != 1 {
		t.Errorf("%+v in %d slots", counts["a:b"], len(d.mu.slots))
	}
	for _, c := range []struct {
		now  int64
		want []ledger.Command
	}{
		{499, nil}, {500, []ledger.Command{&ledger.Due{ID: brief(2, 0, 0).ID}}}, {800, []ledger.Command{&ledger.Timeout{ID: brief(3, 0, 0).ID}}},
		{500 + ProposeAgainMs, []ledger.Command{&ledger.Due{ID: brief(2, 0, 0).ID}}},
	} {
		if got, _ := d.Due(c.now); len(got) != len(c.want) || len(got) > 0 && fmt.Sprintf("%#v", got[0]) != fmt.Sprintf("%#v", c.want[0]) {
			t.Errorf("at %d: %v, want %v", c.now, got, c.want)
		}
	}
}
