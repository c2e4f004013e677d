package lease

import (
	"runtime"
	"slices"
	"testing"

	"github.com/quorate/quorate/chaos/testseed"
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/sched"
)

func TestCompressionLosesNothing(t *testing.T) {
	for _, briefs := range []uint32{1, 5, 1 << 30} {
		r := testseed.Rand(1, uint64(briefs))
		chunk := newCompressedChunk()
		var packer task.BriefPacker
		var want [packedChunk]packedSlot
		for step := range 3200 {
			random := func() uint32 { return r.Uint32() >> (31 - step/100) } // adds columns gradually
			p := packedSlot{gen: random(), queued: random(), next: random(), classes: uint16(random()), raised: uint8(random()), old: random()%2 == 0}
			if step%1000 > 100 {
				id := ledger.NewTaskID(1, scriptStart+int64(random()), r.Uint64())
				p.brief, _ = packer.Pack(task.Brief{ID: id, Attempts: r.Uint32N(briefs), ReadyMillis: scriptStart, DeadlineMillis: int64(random())})
			}
			changed := r.Uint32N(packedChunk)
			want[changed] = p
			chunk.set(changed, &p)
			for k := range uint32(packedChunk) {
				if got := chunk.get(k); got != want[k] {
					t.Fatalf("%d briefs, step %d: slot %d is %+v, want %+v", briefs, step, k, got, want[k])
				}
			}
		}
	}
}

func liveHeap() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

func TestBacklogTakesLittleMemoryAndDrains(t *testing.T) {
	const tasks, maxBytesPerTask = 4 * arraySlots, 32
	queue := make([]sched.Handle, 0, 2*tasks)
	d := NewTable(1, func(list []Ready) {
		for _, r := range list {
			queue = append(queue, r.Handle)
		}
	})
	d.Lead(1, slices.Values([]task.Brief(nil)))
	d.Open(1, nil, scriptStart)
	brief := func(k int, state ledger.State) task.Brief {
		now := scriptStart + int64(k/20)
		return task.Brief{ID: ledger.NewTaskID(1, now, uint64(k)*0x2545f4914f6cdd1d), State: state, ReadyMillis: now, DeadlineMillis: now + 3600_000}
	}
	var heap [2]int64
	for half := range heap {
		for k := range tasks {
			d.Applied([]task.Event{{Brief: brief(half*tasks+k, ledger.StateReady)}})
		}
		heap[half] = liveHeap()
	}
	if got := (heap[1] - heap[0]) / tasks; got > maxBytesPerTask {
		t.Errorf("a waiting task with a timer takes %d bytes, want at most %d", got, maxBytesPerTask)
	}
	for k := range queue {
		done := brief(k, ledger.StateCompleted)
		got := d.LeaseTo(queue[k:k+1], "a", 1, scriptStart, nil)
		if len(got) != 1 || got[0].ID != done.ID {
			t.Fatalf("entry %d leased %+v, want %s", k, got, done.ID)
		}
		done.Epoch = got[0].Epoch
		d.Applied([]task.Event{{Brief: done}})
	}
	if m := &d.mu; m.packed.indexed > 0 || m.wheel.pending > 0 {
		t.Errorf("%d tasks and %d timers are left, want none", m.packed.indexed, m.wheel.pending)
	}
}
