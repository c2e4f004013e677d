package lease

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/sched"
)

// BenchmarkUnderWay measures a leader's work outside the ledger with a busy node's number of tasks
// in flight. The lease table receives, leases and settles tasks, and the agent's node records and
// releases the leases.
func BenchmarkUnderWay(b *testing.B) {
	const batch, batches = 128, 64 // 8192 tasks in flight
	var handles []sched.Handle
	d := NewTable(1, func(list []Ready) {
		for _, r := range list {
			handles = append(handles, r.Handle)
		}
	})
	d.Now = func() int64 { return scriptStart }
	d.Lead(1, func(func(ledger.Brief) bool) {})
	d.Open(1, nil, scriptStart)
	h := NewHoldings(time.Now)
	var rounds [batches]struct {
		events [batch]ledger.Event
		grants []Grant
	}
	seq := uint64(0)
	b.ReportAllocs()
	for i := 0; i < b.N; i += batch {
		r := &rounds[i/batch%batches]
		for k := range r.grants {
			g := &r.grants[k]
			if _, _, _, v := d.AdmitSettlement(g.ID, "a", g.Epoch, scriptStart); v != ClaimValid {
				b.Fatal(v)
			}
		}
		if len(r.grants) > 0 {
			for k := range r.events {
				e := &r.events[k]
				e.From, e.State, e.Settled, e.Agent, e.Epoch = ledger.StateReady, ledger.StateCompleted, true, "a", r.grants[k].Epoch
			}
			d.Applied(r.events[:])
			h.Applied(r.events[:])
			for k := range r.grants {
				h.Drop(r.grants[k].ID, r.grants[k].Epoch)
			}
		}
		for k := range r.events {
			seq++
			r.events[k] = ledger.Event{Brief: ledger.Brief{ID: ledger.NewTaskID(1, scriptStart+int64(seq/32), seq/batch*0x9e3779b97f4a7c15+seq%batch), Fleet: "f", Capability: "do:it", State: ledger.StateReady,
				Priority: ledger.PriorityNormal, LeaseMillis: 60_000, CreatedMillis: scriptStart, ReadyMillis: scriptStart}}
		}
		handles = handles[:0]
		d.Applied(r.events[:])
		h.Applied(r.events[:])
		r.grants = d.LeaseTo(handles, "a", 1, scriptStart, r.grants[:0])
		if len(r.grants) != batch {
			b.Fatal(fmt.Sprint(len(r.grants), " leased"))
		}
		for k := range r.grants {
			if !h.Admit(&r.grants[k], "a", "", scriptStart) {
				b.Fatal("not admitted")
			}
		}
	}
}
