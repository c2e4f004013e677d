package sched

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// TestNoLostWakeup checks that a single push always wakes a parked worker, whatever it races with.
func TestNoLostWakeup(t *testing.T) {
	for _, procs := range []int{2, 4} {
		t.Run(fmt.Sprintf("procs=%d", procs), func(t *testing.T) {
			defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(procs))
			const rounds, workers = 6000, 3
			s := New(Config{})
			c := s.Class("vet:go")
			took := make(chan int, workers)
			ctx, cancel := context.WithCancel(t.Context())
			var wg sync.WaitGroup
			for range workers {
				wg.Go(func() {
					w := s.AddWorker(WorkerConfig{Capabilities: []string{"vet:*"}})
					defer w.Close()
					buf := make([]Handle, 1)
					for {
						n, err := w.Take(ctx, buf)
						if err != nil {
							return
						}
						took <- n
					}
				})
			}
			own := s.AddWorker(WorkerConfig{Capabilities: []string{"nothing:here"}})
			for i := range rounds {
				k := 1 + i%2
				for j := range k {
					if i%3 == 0 {
						own.Push(Handle(i), c, Band(j), 0) // only thieves can take it
					} else {
						s.Push(Handle(i), c, Band(j), 0)
					}
				}
				for k > 0 { // a lost wake-up hangs here, and the test times out
					k -= <-took
				}
			}
			cancel()
			wg.Wait()
			own.Close()
		})
	}
}

// TestWakeupSweep times a push to hit every point between a worker's Take and its next park. The
// pusher spins slightly longer each round.
func TestWakeupSweep(t *testing.T) {
	const longest = 1000
	rounds := 30 * longest
	if testing.Short() {
		rounds = 2 * longest // with the race detector and one thread, a round takes milliseconds
	}
	s := New(Config{NowMillis: func() int64 { return 1 }})
	s.maxSpinners = 0 // park without spinning
	c := s.Class("a:x")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	w := s.AddWorker(WorkerConfig{Capabilities: []string{"a:x"}})
	var took atomic.Int64
	var wg sync.WaitGroup
	wg.Go(func() {
		defer w.Close()
		buf := make([]Handle, 1)
		for {
			if _, err := w.Take(ctx, buf); err != nil {
				return
			}
			took.Add(1)
		}
	})
	sink := 0
	for i := range rounds {
		start := time.Now()
		for k := range i % longest {
			sink += k * i
		}
		s.Push(Handle(i), c, 1, 0)
		for spins := 1; took.Load() <= int64(i); spins++ {
			if spins%(1<<16) == 0 {
				runtime.Gosched()
				if time.Since(start) > 30*time.Second {
					t.Fatalf("round %d: the worker waits (%t) while %d are queued", i, s.waiting.has(w.index), s.Depths()[0].Queued)
				}
			}
		}
	}
	cancel()
	wg.Wait()
	_ = sink
}

// TestWokenWorkerWakesAnother checks that a worker woken for one class wakes another worker if it takes more urgent
// work instead.
func TestWokenWorkerWakesAnother(t *testing.T) {
	s := New(Config{})
	a, b := s.class(s.Class("a:x")), s.class(s.Class("b:x"))
	both := s.AddWorker(WorkerConfig{Name: "both", Capabilities: []string{"*:x"}, Success: 1})
	one := s.AddWorker(WorkerConfig{Name: "one", Capabilities: []string{"a:x"}})
	defer both.Close()
	defer one.Close()
	out := make(chan taken)
	parked(t, t.Context(), both, 1, out)
	parked(t, t.Context(), one, 1, out)
	a.bands[0].push([]item{{Handle: 1}}) // published, but no worker was woken yet
	b.bands[3].push([]item{{Handle: 2}})
	s.ready.set(uint32(a.id))
	s.ready.set(uint32(b.id))
	s.wakeWaiter(a)
	x, y := <-out, <-out
	if x.who == "one" {
		x, y = y, x
	}
	if x.who != "both" || len(x.hs) != 1 || x.hs[0] != 2 || y.who != "one" || len(y.hs) != 1 || y.hs[0] != 1 {
		t.Errorf("%+v, %+v", x, y)
	}
}

// TestRestoredReadyBitWakesAWorker checks that a taker that wrongly clears a ready bit restores it and wakes a
// worker.
func TestRestoredReadyBitWakesAWorker(t *testing.T) {
	s := New(Config{})
	a := s.class(s.Class("a:x"))
	w := s.AddWorker(WorkerConfig{Capabilities: []string{"a:x"}})
	defer w.Close()
	out := make(chan taken)
	parked(t, t.Context(), w, 1, out)
	s.ready.set(uint32(a.id))
	a.bands[1].push([]item{{Handle: 1}}) // the pusher saw the bit set and no waiting worker
	s.unready(a)
	if x := <-out; len(x.hs) != 1 || !s.ready.has(uint32(a.id)) {
		t.Errorf("%+v", x)
	}
}

// TestThiefWakesAnother checks that a thief that leaves handles behind wakes another, which may have
// parked while the lane was pinned.
func TestThiefWakesAnother(t *testing.T) {
	s := New(Config{})
	id := s.Class("a:x")
	caps := []string{"a:x"}
	owner := s.AddWorker(WorkerConfig{Capabilities: caps})
	thief := s.AddWorker(WorkerConfig{Capabilities: caps})
	idle := s.AddWorker(WorkerConfig{Capabilities: caps})
	defer owner.Close()
	defer thief.Close()
	defer idle.Close()
	owner.Push(1, id, 1, 0)
	owner.TryTake(make([]Handle, 1))
	out := make(chan taken)
	parked(t, t.Context(), idle, 8, out)
	owner.last.bands[1].Load().push(make([]item, 4))
	if n := thief.TryTake(make([]Handle, 8)); n != 2 {
		t.Errorf("the thief took %d", n)
	}
	if x := <-out; len(x.hs) != 1 {
		t.Errorf("%+v", x)
	}
}

// TestReusedIndexGetsNoForeignTask checks that a worker with a reused index does not get a task it cannot
// run, and keeps waiting.
func TestReusedIndexGetsNoForeignTask(t *testing.T) {
	s := New(Config{})
	a, b := s.class(s.Class("a:x")), s.Class("b:x")
	w := s.AddWorker(WorkerConfig{Capabilities: []string{"b:x"}})
	defer w.Close()
	out := make(chan taken)
	parked(t, t.Context(), w, 1, out)
	if got := s.takeAt(a, w.index); got != nil {
		t.Error("claimed a worker that cannot run the class")
	}
	s.Push(7, b, 1, 0)
	if x := <-out; x.err != nil || len(x.hs) != 1 || x.hs[0] != 7 {
		t.Errorf("%+v", x)
	}
}
