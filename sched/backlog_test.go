package sched

import (
	"testing"
	"testing/synctest"
)

// A worker that is woken for one class may take another. Remote workers must then hear of the first.
func TestWokenWorkerReportsTheBacklogItLeaves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reported, took := false, make([]Handle, 1)
		s := New(Config{OnBacklog: func() { reported = true }})
		low, high := s.class(s.Class("a:low")), s.class(s.Class("a:high"))
		w := s.AddWorker(WorkerConfig{Capabilities: []string{"a:*"}})
		go func() { _, _ = w.Take(t.Context(), took) }()
		synctest.Wait()
		claimed := s.takeWaiter(low)
		s.Push(1, low.id, 0, 1)
		s.Push(2, high.id, bands-1, 1)
		s.Depths() // as if each push had found a waiter
		reported = false
		claimed.send(0, low)
		synctest.Wait()
		if took[0] != 2 || !reported {
			t.Errorf("took handle %d; reported a backlog: %v", took[0], reported)
		}
	})
}
