package lease

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/sched"
)

// The leader's part in the isolation of tasks; see holds_isolation.go.

// DelayReturn makes a task stay out of the queue until atMillis once its lease has been given back.
func (d *Table) DelayReturn(id ledger.TaskID, epoch uint64, atMillis int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	i, ok := d.find(id)
	if !ok || d.slot(i).lease.Epoch != epoch {
		return
	}
	s := d.slot(i)
	if deadline := s.brief.DeadlineMillis; deadline > 0 { // the delay postpones the task's other timers
		atMillis = min(atMillis, deadline-d.Offset())
	}
	s.lease.requeueAt = atMillis
}

// DequeueIsolated returns a new handle for a waiting isolated task that matches caps, whether it is queued or delayed. The
// caller must lease the handle.
func (d *Table) DequeueIsolated(id ledger.TaskID, caps []string) (sched.Handle, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	i, ok := d.find(id)
	if !ok || !d.mu.opened {
		return 0, false
	}
	s := d.slot(i)
	available := s.waits() && !s.isAside() && s.brief.Isolation != task.IsolationNone
	if !available || !sched.Matches(caps, d.Class(&s.brief)) {
		return 0, false
	}
	s.deferred = false
	s.nextTry = 0
	s.gen++ // makes the task's scheduler entry stale
	d.rearm(i)
	return d.ready(i).Handle, true
}
