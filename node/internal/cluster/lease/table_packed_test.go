package lease

import (
	"math"
	"reflect"
	"slices"
	"testing"

	"github.com/quorate/quorate/chaos/testseed"
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/sched"
)

// tableTrace runs random operations on a table, and returns their results and the final slots.
func tableTrace(unpacked int) (trace []any) {
	r, now, queue := testseed.Rand(1, 2), int64(1_000_000), []sched.Handle{0}
	d := NewTable(1, func(list []Ready) {
		for _, x := range list {
			trace, queue = append(trace, x), append(queue, x.Handle)
		}
	})
	d.Unpacked, d.Now = unpacked, func() int64 { return now }
	ids, hashes := []ledger.TaskID{}, map[uint32]ledger.TaskID{}
	for len(ids) < 16 { // pairs with the same short hash
		id := ledger.NewTaskID(1, now, r.Uint64())
		if other, ok := hashes[shortHash(&id)]; ok {
			ids = append(ids, id, other)
		}
		hashes[shortHash(&id)] = id
	}
	for step := range 10_000 {
		id, h := ids[r.IntN(len(ids))], queue[max(len(queue)-1-r.IntN(8), 0)]
		b := ledger.Brief{ID: id, Fleet: "f", Capability: "a:b", LeaseMillis: 500, CreatedMillis: now, ReadyMillis: now, NotBeforeMillis: now + 300,
			State:    []ledger.State{ledger.StateReady, ledger.StateReady, ledger.StateSubmitted, ledger.StateCancelled}[r.IntN(4)],
			Attempts: r.Uint32N(2), Epoch: r.Uint64N(3), Logged: r.IntN(5) == 0, DeadlineMillis: r.Int64N(2) * (now + 2000), Affinity: []string{"", "k"}[r.IntN(2)]}
		if term := uint64(1 + step/500); step%500 == 0 {
			d.Lead(term, slices.Values([]ledger.Brief{b}))
			d.Open(term, nil, now)
		}
		switch r.IntN(10) {
		case 0, 1:
			d.Applied([]ledger.Event{{Brief: b, Agent: "w"}})
		case 2:
			trace = append(trace, d.LeaseTo([]sched.Handle{h}, "w", 1, now, nil))
		case 3:
			_, epoch, _ := d.Overlay(id)
			d.GiveBack(id, epoch)
			d.Unlease(id, now)
		case 4:
			d.Defer(h, now+200)
		case 5:
			[]func(){d.Reclassify, d.Again, d.RearmAll}[r.IntN(3)]()
		case 6:
			counts := map[string]*TableCounts{}
			d.Counts(counts)
			trace = append(trace, counts, d.Ahead(id), d.Tried(h), d.Retried.Load(), d.Preferring.Load())
		default:
			now += 100
			cmds, _ := d.Due(now)
			trace = append(trace, cmds)
		}
		if i, ok := d.indexOf(&id); ok {
			trace = append(trace, *d.view(i, new(slot)))
		}
	}
	return trace
}

func TestPackingLosesNothing(t *testing.T) {
	if fields := reflect.TypeFor[slot]().NumField(); fields != 19 {
		t.Errorf("a slot has %d fields: pack and view must handle the new ones", fields)
	}
	packed := tableTrace(-1)
	for i, want := range tableTrace(math.MaxInt) {
		if !reflect.DeepEqual(packed[i], want) {
			t.Fatalf("result %d: %+v, want %+v", i, packed[i], want)
		}
	}
}

func TestDueBacklogStaysPacked(t *testing.T) {
	const tasks, due = 3 * maxPackedPerTick, 1_000_000
	d := NewTable(1, func([]Ready) {})
	d.Unpacked = 0
	d.Lead(1, func(yield func(ledger.Brief) bool) {
		for i := range uint64(tasks) {
			yield(ledger.Brief{ID: ledger.NewTaskID(1, 1, i), State: ledger.StateSubmitted, NotBeforeMillis: due})
		}
	})
	d.Open(1, nil, 1)
	fired := 0
	for now := int64(due); now < due+1000; now += 100 {
		cmds, _ := d.Due(now)
		fired += len(cmds)
		if len(cmds) > maxPackedPerTick || slices.ContainsFunc(d.mu.slots, func(s *slot) bool { return s != nil }) {
			t.Fatalf("%d commands at once, or a slot is unpacked", len(cmds))
		}
	}
	if fired != tasks {
		t.Errorf("%d of %d timers fired", fired, tasks)
	}
}

func TestPackedIndex(t *testing.T) {
	const tasks = 50_000
	var x packedSlots
	for i := range uint32(tasks) {
		x.at(i).brief.ID = ledger.NewTaskID(1, 1+int64(i/256), uint64(i))
		x.index(i)
		if i%3 == 2 {
			x.unindex(i - 2)
		}
	}
	probes := 0
	for i := range uint32(tasks - 2) {
		id := &x.at(i).brief.ID
		if got, ok := x.find(id); ok != (i%3 != 0) || ok && got != i {
			t.Fatalf("slot %d: found %d, %v", i, got, ok)
		}
		for link := *x.chain(id); link != 0 && link != i+1; link = x.at(link - 1).next {
			probes++
		}
	}
	if size := reflect.TypeFor[packedSlot]().Size(); size > 56 || probes > 2*tasks {
		t.Errorf("a slot has %d bytes, and lookups passed %d other slots", size, probes)
	}
}

func TestRearmAllWorksInParts(t *testing.T) {
	const tasks, due = 2*maxRearmedPerTick + 1, 1_000_000_000
	d, offset, rearmed := NewTable(1, func([]Ready) {}), int64(0), 0
	d.Offset = func() int64 {
		rearmed++
		return offset
	}
	d.Lead(1, func(yield func(ledger.Brief) bool) {
		for i := range uint64(tasks) {
			yield(ledger.Brief{ID: ledger.NewTaskID(1, 1, i), State: ledger.StateSubmitted, NotBeforeMillis: due})
		}
	})
	d.Open(1, nil, 1)
	offset, rearmed = due, 0
	d.RearmAll()
	if rearmed > maxRearmedPerTick {
		t.Errorf("%d timers were reset under one lock; want at most %d", rearmed, maxRearmedPerTick)
	}
	fired := map[ledger.TaskID]bool{}
	for now := int64(100); now < 20_000 && len(fired) < tasks; now += 100 {
		cmds, _ := d.Due(now)
		for _, c := range cmds {
			fired[c.(*ledger.Due).ID] = true
		}
	}
	if len(fired) != tasks {
		t.Errorf("%d of %d timers fired", len(fired), tasks)
	}
}
