package sched

import "testing"

// A worker caches its only non-empty queue.
func TestUpdateCapabilitiesInvalidatesTheCachedQueue(t *testing.T) {
	s := New(Config{})
	w := s.AddWorker(WorkerConfig{Capabilities: vetGo})
	s.Push(1, s.Class("vet:go"), 0, 1)
	s.Push(2, s.Class("vet:go"), 0, 1)
	s.Push(3, s.Class("vet:c"), 0, 1)
	buf := make([]Handle, 1)
	expectHandles(t, "before the update", buf[:w.TryTake(buf)], 1)
	w.UpdateCapabilities([]string{"vet:c"})
	expectHandles(t, "after the update", takeAll(w.TryTake), 3)
}

func TestReusedWorkerIndexInheritsNothing(t *testing.T) {
	s := New(Config{})
	class, closed := s.Class("vet:go"), s.AddWorker(WorkerConfig{Capabilities: vetGo})
	closed.Close()
	w := s.AddWorker(WorkerConfig{Capabilities: []string{"vet:c"}, Success: 0.5})
	if w.index != closed.index {
		t.Fatalf("the new worker has index %d, want the free index %d", w.index, closed.index)
	}
	closed.Update(1, 0, 1)
	if got := s.Workers()[0].Score; got != 0.5 {
		t.Errorf("score after an update of the closed worker: %g, want 0.5", got)
	}
	buf := make([]Handle, 1)
	w.Watch(buf, func() {})
	s.Push(1, class, 0, 1)
	w.Wake()
	expectHandles(t, "the closed worker's capability", buf[:w.Resume()])
}
