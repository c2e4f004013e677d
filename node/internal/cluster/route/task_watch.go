package route

import (
	"sync"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
)

// TaskWatch wakes the requests that wait for news of a task, such as a change of its steps. The zero value is ready to use.
type TaskWatch struct {
	mu struct {
		sync.Mutex
		on map[ledger.TaskID]*taskWaiter
	}
}

type taskWaiter struct {
	changed chan struct{}
	count   int
}

// Next returns a channel that is closed when the task's waiters are next woken, and a function to stop waiting.
func (w *TaskWatch) Next(id ledger.TaskID) (<-chan struct{}, func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	x := w.mu.on[id]
	if x == nil {
		if x = (&taskWaiter{changed: make(chan struct{})}); w.mu.on == nil {
			w.mu.on = map[ledger.TaskID]*taskWaiter{}
		}
		w.mu.on[id] = x
	}
	x.count++
	return x.changed, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if x.count--; x.count == 0 && w.mu.on[id] == x {
			delete(w.mu.on, id)
		}
	}
}

// Applied wakes the waiters of the changed tasks, and of those that the events finish.
func (w *TaskWatch) Applied(changed []ledger.TaskID, events []task.Event) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.mu.on) == 0 {
		return
	}
	for _, id := range changed {
		w.wake(id)
	}
	for i := range events {
		if events[i].State.Terminal() {
			w.wake(events[i].ID)
		}
	}
}

// Wake wakes the waiters of one task.
func (w *TaskWatch) Wake(id ledger.TaskID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.wake(id)
}

// WakeAll wakes all waiters.
func (w *TaskWatch) WakeAll() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for id := range w.mu.on {
		w.wake(id)
	}
}

func (w *TaskWatch) wake(id ledger.TaskID) {
	if x := w.mu.on[id]; x != nil {
		close(x.changed)
		delete(w.mu.on, id)
	}
}
