package sched

import (
	"slices"
	"sync"
	"testing"
)

// Watching workers miss no push, and get each handle once.
func TestWatchDeliversEveryHandle(t *testing.T) {
	const producers, each = 3, 5000
	s := New(Config{})
	class, woken := s.Class("a:b"), make(chan func(), 4)
	seen := map[Handle]bool{}
	for range cap(woken) {
		w, buf := s.AddWorker(WorkerConfig{Capabilities: []string{"a:b"}}), make([]Handle, 2)
		var ready func()
		ready = func() {
			woken <- func() {
				n := w.Resume()
				for _, h := range buf[:n+w.TryTake(buf[n:])] {
					if seen[h] {
						t.Errorf("handle %d arrived twice", h)
					}
					seen[h] = true
				}
				w.Watch(buf, ready)
			}
		}
		w.Watch(buf, ready)
	}
	var pushing sync.WaitGroup
	for p := range producers {
		pushing.Go(func() {
			for i := range each {
				s.Push(Handle(p*each+i), class, 0, 1)
			}
		})
	}
	for len(seen) < producers*each {
		(<-woken)()
	}
	pushing.Wait()
}

func TestTakeFrontKeepsToItsQueue(t *testing.T) {
	s := New(Config{FleetWeights: map[string]int{"f": 3}})
	class, _ := s.ClassOf("f", "a:b")
	s.Push(1, class, 2, 20)
	s.Push(2, class, 3, 5)
	place, _ := s.NewLanes().Push(Item{Handle: 3, Class: class, Band: 2, ReadyMillis: 10}, 0)
	place.Release()
	if got, want := s.Front(class, 2), (Front{Fleet: "f", Capability: "a:b", Band: 2, Weight: 3, Queued: 2, OldestMillis: 10}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	var buf [3]Handle
	if n := s.TakeFront(class, 2, buf[:]); n != 2 || buf != [3]Handle{3, 1} {
		t.Errorf("took %v", buf[:n])
	}
}

func TestTakeFirstStopsAtAStaleTicket(t *testing.T) {
	s := New(Config{})
	class, ls := s.Class("vet:go"), s.NewLanes()
	mustPush(t, ls, Item{Handle: 1, Class: class, ReadyMillis: 10}, 0).Release()
	s.Push(2, class, 0, 20)
	s.Push(3, s.Partition(class, 1), 0, 30)
	var buf [3]Handle
	ls.TakeFront(class, 0, buf[:])
	if n, f := s.TakeFirst(class, 0, nil); n != 0 || f.Queued != 3 {
		t.Errorf("without a buffer: took %d handles at %+v, want none of 3", n, f)
	}
	for _, want := range []struct {
		millis  int64
		handles []Handle
	}{{10, nil}, {20, []Handle{2, 3}}, {0, nil}} {
		n, f := s.TakeFirst(class, 0, buf[:])
		if f.OldestMillis != want.millis || !slices.Equal(buf[:n], want.handles) {
			t.Errorf("took %v at time %d, want %v at time %d", buf[:n], f.OldestMillis, want.handles, want.millis)
		}
	}
}

func TestLanesTakeFrontKeepsToItsQueue(t *testing.T) {
	s := New(Config{})
	class, ls := s.Class("vet:go"), s.NewLanes()
	mustPush(t, ls, Item{Handle: 1, Class: class, Band: 1, ReadyMillis: 1}, 0)
	mustPush(t, ls, Item{Handle: 2, Class: s.Class("vet:c"), Band: 2, ReadyMillis: 2}, 0)
	mustPush(t, ls, Item{Handle: 3, Class: class, Band: 2, ReadyMillis: 4}, 0)
	mustPush(t, ls, Item{Handle: 4, Class: class, Band: 2, ReadyMillis: 3}, 1)
	expectHandles(t, "band 2, oldest first", takeAll(func(buf []Handle) int { return ls.TakeFront(class, 2, buf) }), 4, 3)
}

// A watcher may leave without the handle that woke it, for example because its node is lost.
func TestResumeWakesTheNextWatcher(t *testing.T) {
	s := New(Config{})
	place := mustPush(t, s.NewLanes(), Item{Handle: 7, Class: s.Class("vet:go"), ReadyMillis: 1}, 0)
	var woken []*Worker
	for range 2 {
		w := s.AddWorker(WorkerConfig{Capabilities: vetGo})
		w.Watch(make([]Handle, 1), func() { woken = append(woken, w) })
	}
	place.Release()
	if len(woken) != 1 {
		t.Fatalf("one handle woke %d watchers, want 1", len(woken))
	}
	if given := woken[0].Resume(); given != 0 || len(woken) != 2 {
		t.Fatalf("Resume returned %d handles with %d watchers woken, want 0 and 2", given, len(woken))
	}
	woken[1].Resume()
	expectHandles(t, "second watcher", takeAll(woken[1].TryTake), 7)
}

func TestEachFrontRearmsOnBacklog(t *testing.T) {
	reports := 0
	s := New(Config{OnBacklog: func() { reports++ }})
	for round := 1; round <= 2; round++ {
		s.Push(1, s.Class("vet:go"), 0, 1)
		s.Push(2, s.Class("vet:go"), 0, 1)
		if reports != round {
			t.Fatalf("%d reports after round %d, want one per round", reports, round)
		}
		s.EachFront(func(Front) {})
	}
}
