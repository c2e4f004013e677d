//go:build !race

// The race detector allocates, too.

package lease

import (
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/sched"
)

// tableObjects is the allocation limit per task from ready to completed, in batches of 256. The
// measured 0.04 comes from map growth and per-batch overhead.
const tableObjects = 0.1

// BenchmarkTable measures the lease table alone: tasks become ready, are leased and finish.
func BenchmarkTable(b *testing.B) {
	x := newTableRound()
	b.ReportAllocs()
	for i := 0; i < b.N; i += tableRound {
		x.round(b)
	}
}

func TestTableAllocations(t *testing.T) {
	x := newTableRound()
	for range 64 { // warm up the slots and maps
		x.round(t)
	}
	if n := testing.AllocsPerRun(100, func() { x.round(t) }) / tableRound; n > tableObjects {
		t.Errorf("%.2f objects a task, want at most %.2f", n, tableObjects)
	} else {
		t.Logf("%.2f objects a task", n)
	}
}

const tableRound = 256

// tableRounds runs tasks through the lease table, 256 at a time.
type tableRounds struct {
	d       *Table
	events  []ledger.Event
	handles []sched.Handle
	grants  []Grant
	seq     uint64
}

func newTableRound() *tableRounds {
	x := &tableRounds{events: make([]ledger.Event, tableRound)}
	x.d = NewTable(1, func(list []Ready) {
		for _, r := range list {
			x.handles = append(x.handles, r.Handle)
		}
	})
	x.d.Now = func() int64 { return scriptStart }
	x.d.Lead(1, func(func(ledger.Brief) bool) {})
	x.d.Open(1, nil, scriptStart)
	return x
}

func (x *tableRounds) round(t testing.TB) {
	for i := range x.events {
		x.seq++
		x.events[i] = ledger.Event{Brief: ledger.Brief{ID: ledger.NewTaskID(1, scriptStart, x.seq), Fleet: "f", Capability: "do:it", State: ledger.StateReady,
			Priority: ledger.PriorityNormal, LeaseMillis: 60_000, CreatedMillis: scriptStart, ReadyMillis: scriptStart}}
	}
	x.handles = x.handles[:0]
	x.d.Applied(x.events)
	x.grants = x.d.LeaseTo(x.handles, "a", 1, scriptStart, x.grants[:0])
	if len(x.grants) != tableRound {
		t.Fatalf("%d of %d were leased", len(x.grants), tableRound)
	}
	for i := range x.grants {
		if _, _, _, v := x.d.AdmitSettlement(x.grants[i].ID, "a", x.grants[i].Epoch, scriptStart); v != ClaimValid {
			t.Fatal(v)
		}
	}
	for i := range x.events {
		x.events[i].From, x.events[i].State, x.events[i].Settled = ledger.StateReady, ledger.StateCompleted, true
	}
	x.d.Applied(x.events)
}
