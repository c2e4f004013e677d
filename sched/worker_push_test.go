package sched

import "testing"

// TestFullLane checks that a full lane spills its oldest handles to the class queue, or the new
// handles during a steal. Handles deferred by PushLater are published too.
func TestFullLane(t *testing.T) {
	s := New(Config{})
	c := s.Class("a:x")
	owner, other := s.AddWorker(WorkerConfig{Capabilities: []string{"a:x"}}), s.AddWorker(WorkerConfig{Capabilities: []string{"a:x"}})
	defer owner.Close()
	defer other.Close()
	next := Handle(0)
	for ; next < laneSlots-1; next++ {
		owner.Push(next, c, 1, 1)
	}
	owner.PushLater(next, c, 1, 1)
	if owner.Push(next+1, c, 1, 1); owner.hot.unpublished() {
		t.Error("some handles are unpublished")
	}
	queue := &s.class(c).bands[1]
	if q, l := queue.len(), owner.hot.size(); q != stealRun || l != laneSlots+1-stealRun {
		t.Errorf("%d in the queue, %d in the lane", q, l)
	}
	for next += 2; owner.hot.size() < laneSlots; next++ {
		owner.Push(next, c, 1, 1)
	}
	_, real := unpack(owner.hot.head.Load())
	owner.hot.head.Store(pack(real, real+1)) // a thief copies one
	owner.Push(next, c, 1, 1)
	owner.Push(next+1, c, 1, 1)
	owner.hot.head.Store(pack(real+1, real+1))
	if n := queue.len(); n != stealRun+2 {
		t.Errorf("%d in the queue", n)
	}
	seen, buf := map[Handle]bool{}, make([]Handle, 7)
	for n := other.TryTake(buf); n > 0; n = other.TryTake(buf) {
		for _, h := range buf[:n] {
			if seen[h] || len(seen) < stealRun && h != Handle(len(seen)) {
				t.Errorf("handle %d after %d others", h, len(seen))
			}
			seen[h] = true
		}
	}
	if len(seen) != int(next)+1 { // excluding the stolen handle
		t.Errorf("%d of %d handles were taken", len(seen), next+1)
	}
}
