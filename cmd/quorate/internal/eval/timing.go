package eval

import (
	"context"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
)

// A finished task does not say when its agent started it. Only the record of its completion does, so an
// evaluation follows the event stream, which every role may read.
const (
	streamWait = 2 * time.Second // for the stream to open, and for its last records
	maxTimes   = 4 * MaxRuns     // the stream may include judges and other tasks
)

// startReportDelay is how long a worker runs a task before it reports the start. Shorter tasks have none.
const startReportDelay = 50 * time.Millisecond

// workTimes collects the time that agents spent on tasks, without the time in the queue.
type workTimes struct {
	arrived chan struct{} // capacity 1
	closed  chan struct{} // closed when the stream has ended
	mu      sync.Mutex
	seconds map[string]float64 // by task ID; negative if the record has no times
}

// watchTimes opens the event stream. If that fails, the report has no times.
func (e *evaluation) watchTimes(ctx context.Context, background *sync.WaitGroup) *workTimes {
	w := &workTimes{arrived: make(chan struct{}, 1), closed: make(chan struct{}), seconds: map[string]float64{}}
	first := e.taskOf(&e.set.Cases[0], e.Subjects[0])
	f := api.AuditFilter{Verb: "complete", SessionID: first.SessionID}
	for i := range e.set.Cases {
		if e.set.Cases[i].Task.SessionID != e.set.Cases[0].Task.SessionID {
			f.SessionID = ""
		}
	}
	open := make(chan struct{})
	background.Go(func() {
		defer close(w.closed)
		_ = e.Client.WatchEvents(e.cleanup, api.EventRequest{Filter: f}, sync.OnceFunc(func() { close(open) }), w.add) // times are optional
	})
	select {
	case <-open:
	case <-w.closed:
	case <-ctx.Done():
	case <-time.After(streamWait):
	}
	return w
}

func (w *workTimes) add(ev api.Event) error {
	r, seconds := &ev.Record, -1.0
	start := r.AssignedAt
	if began := r.StartedAt.Add(-startReportDelay); began.After(start) { // the task waited at its agent
		start = began
	}
	if !start.IsZero() {
		seconds = max(r.Time.Sub(start).Seconds(), 0)
	}
	w.mu.Lock()
	if len(w.seconds) < maxTimes {
		w.seconds[r.TaskID] = seconds
	}
	w.mu.Unlock()
	select {
	case w.arrived <- struct{}{}:
	default:
	}
	return nil
}

// of returns the known times of the completed tasks. It waits briefly for records that are still on their way.
func (w *workTimes) of(outcomes []Outcome) map[string]float64 {
	found, timeout, waiting := map[string]float64{}, time.After(streamWait), true
	for i := 0; i < len(outcomes); {
		w.mu.Lock()
		seconds, known := w.seconds[outcomes[i].TaskID]
		w.mu.Unlock()
		if known && seconds >= 0 {
			found[outcomes[i].TaskID] = seconds
		}
		if known || !waiting || outcomes[i].State != "completed" {
			i++
			continue
		}
		select {
		case <-w.arrived:
		case <-w.closed:
			waiting = false
		case <-timeout:
			waiting = false
		}
	}
	return found
}
