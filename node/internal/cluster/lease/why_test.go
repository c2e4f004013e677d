package lease

import (
	"testing"

	"github.com/quorate/quorate/chaos/testseed"
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/sched"
)

// TestAhead checks a task's queue position among the shard's unleased tasks of its class.
func TestAhead(t *testing.T) {
	d := NewTable(1, func([]Ready) {})
	d.Lead(1, func(func(ledger.Brief) bool) {})
	d.Open(1, nil, 1)
	for i := range 20 {
		b := ledger.Brief{ID: ledger.NewTaskID(1, 1000+int64(i), uint64(i)), Capability: "a:x", State: ledger.StateReady, Priority: ledger.PriorityNormal, ReadyMillis: 1000 + int64(i)}
		if i%2 == 1 {
			b.Capability = "b:x"
		}
		d.Applied([]ledger.Event{{Brief: b}})
	}
	if n := d.Ahead(ledger.NewTaskID(1, 1018, 18)).Count; n != 9 {
		t.Errorf("behind %d of its class, want 9", n)
	}
}

// A low-priority task near its deadline moves ahead of earlier normal-priority tasks.
func TestAheadRaised(t *testing.T) {
	now := int64(1_000_000)
	d := NewTable(1, func([]Ready) {})
	d.Now = func() int64 { return now }
	d.Lead(1, func(func(ledger.Brief) bool) {})
	d.Open(1, nil, now)
	id := func(i int) ledger.TaskID { return ledger.NewTaskID(1, 1_000_000, uint64(i)) }
	for i := range 6 {
		b := ledger.Brief{ID: id(i), Fleet: "f", Capability: "a:x", State: ledger.StateReady, Priority: ledger.PriorityNormal, CreatedMillis: now, ReadyMillis: now}
		if i == 5 {
			b.Priority, b.DeadlineMillis = ledger.PriorityLow, now+8000
		}
		d.Applied([]ledger.Event{{Brief: b}})
	}
	for _, x := range []struct {
		after        int64
		raised, last int // queue positions of the low task and the last normal task
	}{{0, 5, 4}, {4000 + wheelTickMillis, 5, 4}, {6000 + wheelTickMillis, 0, 5}, {7000 + wheelTickMillis, 0, 5}} {
		now = 1_000_000 + x.after
		d.Due(now)
		if low, last := d.Ahead(id(5)).Count, d.Ahead(id(4)).Count; low != x.raised || last != x.last {
			t.Errorf("after %d ms: behind %d and %d, want %d and %d", x.after, low, last, x.raised, x.last)
		}
	}
}

// The reported queue position matches the scheduler's order, across priorities and ages.
func TestQueuePositionMatchesScheduler(t *testing.T) {
	for seed := range uint64(30) {
		rnd := testseed.Rand(seed, 1)
		now := int64(1_000_000)
		var d *Table
		s := sched.New(sched.Config{StrictPriority: true})
		d = NewTable(1, func(list []Ready) {
			for _, r := range list {
				c, err := s.ClassOf(r.Fleet, r.Capability)
				if err != nil {
					t.Fatal(err)
				}
				s.Push(r.Handle, c, r.Band, r.Millis)
			}
		})
		d.Now = func() int64 { return now }
		d.Lead(1, func(func(ledger.Brief) bool) {})
		d.Open(1, nil, now)
		const tasks = sched.OldestEvery
		for i := range tasks {
			b := ledger.Brief{ID: ledger.NewTaskID(1, now, uint64(i)), Fleet: "f", Capability: "a:x", State: ledger.StateReady,
				Priority: ledger.Priority(rnd.IntN(4)), CreatedMillis: now, ReadyMillis: now}
			d.Applied([]ledger.Event{{Brief: b}})
			now += rnd.Int64N(2000)
		}
		want := map[ledger.TaskID]int{}
		for id := range d.mu.byID.all() {
			want[id] = d.Ahead(id).Count
		}
		buf := make([]sched.Handle, 1)
		taken := 0
		for s.TakeFor([]string{"a:x"}, buf) == 1 {
			i, ok := d.slotOf(buf[0])
			if id := d.mu.slots[i].brief.ID; !ok || want[id] != taken {
				t.Errorf("seed %d: %s taken after %d, was said to be behind %d", seed, id, taken, want[id])
			}
			taken++
		}
		if taken != tasks {
			t.Errorf("seed %d: %d of %d taken", seed, taken, tasks)
		}
	}
}
