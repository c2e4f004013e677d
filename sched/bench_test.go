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

func benchScheduler() (*Scheduler, Class) {
	s := New(Config{})
	return s, s.Class("vet:go")
}

func (s *Scheduler) benchWorker() *Worker {
	return s.AddWorker(WorkerConfig{Capabilities: []string{"vet:go"}})
}

// BenchmarkOwner measures one worker pushing to and taking from its lane.
func BenchmarkOwner(b *testing.B) {
	for _, k := range []int{1, 32, 256} {
		b.Run(fmt.Sprintf("batch=%d", k), func(b *testing.B) {
			s, c := benchScheduler()
			w := s.benchWorker()
			buf, list := make([]Handle, k), make([]Item, k)
			for i := range list {
				list[i].Class = c
			}
			b.ReportAllocs()
			for i := 0; i < b.N; i += k {
				if k == 1 {
					w.Push(Handle(i), c, 1, 1)
				} else {
					w.PushBatch(list)
				}
				w.TryTake(buf)
			}
		})
	}
}

// BenchmarkOwnerRun is BenchmarkOwner with the same ready time for all handles.
func BenchmarkOwnerRun(b *testing.B) {
	s, c := benchScheduler()
	w := s.benchWorker()
	list, buf := make([]Handle, 32), make([]Handle, 32)
	b.ReportAllocs()
	for i := 0; i < b.N; i += len(list) {
		w.PushRun(list, c, 1, 1)
		w.TryTake(buf)
	}
}

// BenchmarkLane measures the lane alone. The difference from BenchmarkOwner is the worker's
// overhead.
func BenchmarkLane(b *testing.B) {
	for _, k := range []int{1, 32} {
		b.Run(fmt.Sprintf("batch=%d", k), func(b *testing.B) {
			l := newLane()
			xs, buf := make([]item, k), make([]Handle, k)
			b.ReportAllocs()
			for i := 0; i < b.N; i += k {
				l.push(xs)
				l.take(buf)
			}
		})
	}
}

// BenchmarkPass measures one worker pushing single handles to its lane while another steals them in
// batches.
func BenchmarkPass(b *testing.B) {
	for _, k := range []int{1, 32} {
		b.Run(fmt.Sprintf("steal=%d", k), func(b *testing.B) {
			s, c := benchScheduler()
			owner, thief := s.benchWorker(), s.benchWorker()
			var wg sync.WaitGroup
			b.ReportAllocs()
			wg.Go(func() {
				buf := make([]Handle, k)
				for n := 0; n < b.N; {
					got := thief.TryTake(buf)
					if n += got; got < k {
						runtime.Gosched()
					}
				}
			})
			for i := range b.N {
				owner.Push(Handle(i), c, 1, 1)
			}
			wg.Wait()
		})
	}
}

// BenchmarkOwnerUnderThieves measures the owner's push and take during concurrent steals.
func BenchmarkOwnerUnderThieves(b *testing.B) {
	for _, thieves := range []int{1, 3} {
		b.Run(fmt.Sprint(thieves), func(b *testing.B) {
			s, c := benchScheduler()
			owner := s.benchWorker()
			var stop atomic.Bool
			var wg sync.WaitGroup
			for range thieves {
				w := s.benchWorker()
				wg.Go(func() {
					buf := make([]Handle, 32)
					for !stop.Load() {
						if w.TryTake(buf) < 32 {
							runtime.Gosched()
						}
					}
				})
			}
			buf := make([]Handle, 1)
			b.ReportAllocs()
			for i := range b.N {
				owner.Push(Handle(i), c, 1, 1)
				owner.TryTake(buf)
			}
			stop.Store(true)
			wg.Wait()
		})
	}
}

// BenchmarkSteal measures a push of 32 plus a steal of 32 from a lane of 64.
func BenchmarkSteal(b *testing.B) {
	l := newLane()
	xs, out := make([]item, 32), make([]item, 32)
	l.push(xs)
	b.ReportAllocs()
	for range b.N {
		l.push(xs)
		if n, _ := l.steal(out, 1); n != 32 {
			b.Fatal(n)
		}
	}
}

// BenchmarkStealAlone measures stealing 32 of 64 handles. Filling the lanes is not timed.
func BenchmarkStealAlone(b *testing.B) {
	const lanes = 64
	var ls [lanes]*lane
	xs, out := make([]item, 64), make([]item, 32)
	for i := range ls {
		ls[i] = newLane()
	}
	full := make([]Handle, laneSlots)
	var spent time.Duration
	calls := 0
	for calls < b.N {
		for _, l := range ls {
			for l.take(full) > 0 {
				continue
			}
			l.push(xs)
		}
		began := time.Now()
		for _, l := range ls {
			if n, _ := l.steal(out, 1); n != 32 {
				b.Fatal(n)
			}
		}
		spent += time.Since(began)
		calls += lanes
	}
	b.ReportMetric(float64(spent.Nanoseconds())/float64(calls), "ns/steal")
}

// BenchmarkSubmit measures an external push while one worker takes.
func BenchmarkSubmit(b *testing.B) {
	for _, k := range []int{1, 32} {
		for _, taking := range []bool{false, true} {
			b.Run(fmt.Sprintf("batch=%d/taker=%t", k, taking), func(b *testing.B) {
				s, c := benchScheduler()
				w := s.benchWorker()
				var wg sync.WaitGroup
				if taking {
					wg.Go(func() {
						buf := make([]Handle, 256)
						for n := 0; n < b.N; {
							got := w.TryTake(buf)
							if n += got; got < len(buf) {
								runtime.Gosched()
							}
						}
					})
				}
				list := make([]Item, k)
				for i := range list {
					list[i] = Item{Class: c, Band: 1, ReadyMillis: 1}
				}
				b.ReportAllocs()
				for i := 0; i < b.N; i += k {
					if k == 1 {
						s.Push(Handle(i), c, 1, 1)
					} else {
						s.PushBatch(list)
					}
				}
				wg.Wait()
			})
		}
	}
}

// BenchmarkTake256 measures the per-handle cost of filling and draining a class queue, 256 handles
// per call.
func BenchmarkTake256(b *testing.B) {
	s, c := benchScheduler()
	w := s.benchWorker()
	list, buf := make([]Item, 256), make([]Handle, 256)
	for i := range list {
		list[i] = Item{Class: c, Band: 1, ReadyMillis: 1}
	}
	b.ReportAllocs()
	for i := 0; i < b.N; i += 256 {
		s.PushBatch(list)
		for n := 0; n < 256; {
			n += w.TryTake(buf)
		}
	}
}

// BenchmarkMillion measures the per-task cost of pushing 1 M tasks in batches of 32 to two workers
// that park when idle.
func BenchmarkMillion(b *testing.B) {
	const tasks = 1 << 20
	for range b.N {
		million(b, tasks)
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/tasks, "ns/task")
}

func million(b *testing.B, tasks int) {
	s, c := benchScheduler()
	var left atomic.Int64
	left.Store(int64(tasks))
	ctx, cancel := context.WithCancel(b.Context())
	defer cancel()
	var wg sync.WaitGroup
	for range 2 {
		w := s.benchWorker()
		wg.Go(func() {
			buf := make([]Handle, 64)
			for {
				n, err := w.Take(ctx, buf)
				if err != nil {
					return
				}
				if left.Add(-int64(n)) == 0 {
					cancel()
				}
			}
		})
	}
	list := make([]Item, 32)
	for i := 0; i < tasks; i += len(list) {
		for j := range list {
			list[j] = Item{Handle(i + j), c, Band(j & 3), 1}
		}
		s.PushBatch(list)
	}
	wg.Wait()
}

// BenchmarkMatch measures matching a push to the best parked worker and parking it again, with 100
// classes and varying worker counts. Workers register as in Take, but no goroutine is woken.
func BenchmarkMatch(b *testing.B) {
	for _, workers := range []int{10, 1000, 10_000} {
		b.Run(fmt.Sprintf("workers=%d", workers), func(b *testing.B) {
			s := New(Config{})
			classes := make([]Class, 100)
			for i := range classes {
				classes[i] = s.Class(fmt.Sprintf("a%d:t", i))
			}
			for i := range workers {
				w := s.AddWorker(WorkerConfig{Capabilities: []string{fmt.Sprintf("a%d:t", i%100), "a7:t"}, Success: float64(i%17) / 17})
				w.buf = make([]Handle, 1)
				s.waiting.set(w.index)
			}
			b.ReportAllocs()
			b.ResetTimer()
			for i := range b.N {
				w := s.takeWaiter(s.class(classes[i*37%min(workers, 100)]))
				if w == nil {
					b.Fatal("nobody waits")
				}
				w.send(0, nil)
				<-w.token
				s.waiting.set(w.index)
			}
		})
	}
}

// BenchmarkParked measures a round trip: push, wake a parked worker and receive its reply.
func BenchmarkParked(b *testing.B) {
	s, c := benchScheduler()
	w := s.benchWorker()
	ctx, cancel := context.WithCancel(b.Context())
	took := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		buf := make([]Handle, 1)
		for {
			if _, err := w.Take(ctx, buf); err != nil {
				return
			}
			took <- struct{}{}
		}
	})
	b.ReportAllocs()
	for i := range b.N {
		s.Push(Handle(i), c, 1, 1)
		<-took
	}
	cancel()
	wg.Wait()
}
