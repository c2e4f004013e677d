//go:build !race

// The race detector allocates, too.

package lease

import (
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/sched"
)

// deskObjects is the allocation limit per task from ready to completed, in batches of 256. The
// measured 0.04 comes from map growth and per-batch overhead.
const deskObjects = 0.1

// BenchmarkDesk measures the lease table alone: tasks become ready, are leased and finish.
func BenchmarkDesk(b *testing.B) {
	x := newDeskRound()
	b.ReportAllocs()
	for i := 0; i < b.N; i += deskRound {
		x.round(b)
	}
}

func TestDeskAllocations(t *testing.T) {
	x := newDeskRound()
	for range 64 { // warm up the slots and maps
		x.round(t)
	}
	if n := testing.AllocsPerRun(100, func() { x.round(t) }) / deskRound; n > deskObjects {
		t.Errorf("%.2f objects a task, want at most %.2f", n, deskObjects)
	} else {
		t.Logf("%.2f objects a task", n)
	}
}

const deskRound = 256

// deskRounds runs tasks through the lease table, 256 at a time.
type deskRounds struct {
	d       *Table
	events  []ledger.Event
	handles []sched.Handle
	grants  []Grant
	seq     uint64
}

func newDeskRound() *deskRounds {
	x := &deskRounds{events: make([]ledger.Event, deskRound)}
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

func (x *deskRounds) round(t testing.TB) {
	for i := range x.events {
		x.seq++
		x.events[i] = ledger.Event{Brief: ledger.Brief{ID: ledger.NewTaskID(1, scriptStart, x.seq), Fleet: "f", Capability: "do:it", State: ledger.StateReady,
			Priority: ledger.PriorityNormal, LeaseMillis: 60_000, CreatedMillis: scriptStart, ReadyMillis: scriptStart}}
	}
	x.handles = x.handles[:0]
	x.d.Applied(x.events)
	x.grants = x.d.LeaseTo(x.handles, "a", 1, scriptStart, x.grants[:0])
	if len(x.grants) != deskRound {
		t.Fatalf("%d of %d were leased", len(x.grants), deskRound)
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
