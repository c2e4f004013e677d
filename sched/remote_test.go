package sched

import (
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
