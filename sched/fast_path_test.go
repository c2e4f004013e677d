package sched

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync"
	"testing"
)

// takeBySearch is TakeFor without its fast paths.
func takeBySearch(s *Scheduler, caps []string, buf []Handle) int {
	var ids []Class
	for _, c := range *s.classes.Load() {
		if Matches(caps, c.name) {
			ids = append(ids, c.id)
		}
	}
	return s.collect(nil, nil, maskOf(ids), buf, &shares{})
}

func TestTakeForAgreesWithFullSearch(t *testing.T) {
	names := []string{"a:x", "a:y", "a:*"}
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		fast := New(Config{StrictPriority: true})
		full := New(Config{StrictPriority: true})
		for step := range 2000 {
			if random.IntN(2) == 0 {
				name := names[random.IntN(2)]
				band := Band(random.Uint64N(seed%bands + 1))
				fast.Push(Handle(step), fast.Class(name), band, int64(step))
				full.Push(Handle(step), full.Class(name), band, int64(step))
				continue
			}
			caps := []string{names[random.IntN(len(names))]}
			got := make([]Handle, random.IntN(4))
			want := make([]Handle, len(got))
			got = got[:fast.TakeFor(caps, got)]
			want = want[:takeBySearch(full, caps, want)]
			expectHandles(t, fmt.Sprintf("seed %d, step %d", seed, step), got, want...)
		}
	}
}

func TestTakeForFindsClassesOnEveryPage(t *testing.T) {
	s := New(Config{StrictPriority: true})
	var want []Handle
	for i := range pageBits + 2*wordBits {
		class := s.Class(fmt.Sprint("a:", i))
		if i%(wordBits-1) == 0 {
			s.Push(Handle(i), class, 1, int64(i))
			want = append(want, Handle(i))
		}
	}
	got := takeAll(func(buf []Handle) int { return s.TakeFor([]string{"a:*"}, buf) })
	expectHandles(t, "more classes than stackClasses", got, want...)
}

func TestTakeForOneQueueDoesNotAllocate(t *testing.T) {
	s := New(Config{StrictPriority: true})
	s.PushRun(make([]Handle, 150), s.Class("vet:go"), 1, 1)
	buf := make([]Handle, 1)
	if got := testing.AllocsPerRun(100, func() { s.TakeFor(vetGo, buf) }); got != 0 {
		t.Errorf("%g allocations per take, want 0", got)
	}
}

func TestWorkerReportsPendingReads(t *testing.T) {
	s := New(Config{})
	class := s.Class("vet:go")
	w := s.AddWorker(WorkerConfig{Capabilities: vetGo})
	s.PushRun(make([]Handle, blockSlots+5), class, 1, 1)
	first := s.class(class).bands[1].head.Load()
	first.lives = maxLife // keeps the block out of the pool, so that its count remains
	buf := make([]Handle, 1)
	for range blockSlots + 5 {
		w.TryTake(buf)
	}
	if got := first.read.Load(); got != blockSlots {
		t.Errorf("after moving to the next block: %d reads reported, want %d", got, blockSlots)
	}
	w.Watch(buf, func() {})
	if got := first.next.Load().read.Load(); got != 5 {
		t.Errorf("while waiting: %d reads reported, want 5", got)
	}
}

func TestBatchContinuesAfterInvalidatedSlot(t *testing.T) {
	s := New(Config{})
	class := s.Class("vet:go")
	s.Push(1, class, 1, 1)
	tail := s.class(class).bands[1].tail.Load()
	tail.stamps[1].Store(tail.life)
	s.Push(2, class, 1, 1)
	buf := make([]Handle, 4)
	expectHandles(t, "one take", buf[:s.TakeFor(vetGo, buf)], 1, 2)
}

// TestSingleQueueTakesEachHandleOnce runs all fast paths at once on one queue.
func TestSingleQueueTakesEachHandleOnce(t *testing.T) {
	const producers, each = 2, 20_000
	s := New(Config{StrictPriority: true})
	class := s.Class("vet:go")
	acc := newAccount(producers * each)
	var wg sync.WaitGroup
	for p := range producers {
		wg.Go(func() {
			for i := range each {
				s.Push(Handle(p*each+i), class, 1, int64(i))
				if i%blockSlots == 0 {
					runtime.Gosched() // lets consumers return blocks for reuse
				}
			}
		})
	}
	drain := func(take func([]Handle) int, size int) {
		buf := make([]Handle, size)
		for acc.left.Load() > 0 {
			n := take(buf)
			acc.got(buf[:n])
			if n == 0 {
				runtime.Gosched()
			}
		}
	}
	for _, size := range []int{1, 1, 64} {
		wg.Go(func() { drain(s.AddWorker(WorkerConfig{Capabilities: vetGo}).TryTake, size) })
		wg.Go(func() { drain(func(buf []Handle) int { return s.TakeFor(vetGo, buf) }, size) })
	}
	wg.Wait()
	if err := acc.check(); err != nil {
		t.Fatal(err)
	}
}
