package streak

import (
	"maps"
	"slices"
	"sync"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
)

// maxSuccesses limits the keys with a recorded success. A success of any other key still ends the local streak.
const maxSuccesses = 2048

// Recorder holds the streaks that one node has observed. The zero value is ready to use.
type Recorder struct {
	mu        sync.Mutex
	failures  map[Key][]Failure // no list is empty
	successes map[Key]int64
	sweptAt   int64
}

// Fail records a failure.
func (r *Recorder) Fail(key Key, f Failure) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.fail(key, f)
}

func (r *Recorder) fail(key Key, f Failure) {
	if r.failures == nil {
		r.failures = map[Key][]Failure{}
	}
	if r.failures[key] == nil && len(r.failures) == MaxStreaks {
		r.dropOldestStreak()
	}
	r.failures[key] = addFailure(r.failures[key], f)
}

func (r *Recorder) dropOldestStreak() {
	var oldest Key
	var oldestMillis int64
	for key, list := range r.failures {
		if last := list[len(list)-1].Millis; oldest.Kind == 0 || last < oldestMillis {
			oldest = key
			oldestMillis = last
		}
	}
	delete(r.failures, oldest)
}

func (r *Recorder) succeed(key Key, millis int64) {
	r.dropFailures(key, millis)
	if r.successes == nil {
		r.successes = map[Key]int64{}
	}
	if millis-r.sweptAt > Window.Milliseconds() {
		r.sweptAt = millis
		maps.DeleteFunc(r.successes, func(_ Key, at int64) bool { return at < millis-Window.Milliseconds() })
	}
	if last, known := r.successes[key]; last < millis && (known || len(r.successes) < maxSuccesses) {
		r.successes[key] = millis
	}
}

// dropFailures deletes the failures up to the given time.
func (r *Recorder) dropFailures(key Key, millis int64) {
	list, found := r.failures[key]
	if !found {
		return
	}
	r.failures[key] = slices.DeleteFunc(list, func(f Failure) bool { return f.Millis <= millis })
	if len(r.failures[key]) == 0 {
		delete(r.failures, key)
	}
}

// TasksReloaded does nothing, because the other replicas have recorded the skipped events.
func (r *Recorder) TasksReloaded(uint32) {}

// TasksChanged records the outcomes of submissions, attempts and handoffs.
func (r *Recorder) TasksChanged(_ uint32, events []task.Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var last Key // the events of a batch mostly repeat one success
	for i := range events {
		e := &events[i]
		key := Key{succeeded(e), e.Fleet, e.Capability}
		if key.Kind != 0 {
			if key != last {
				r.succeed(key, e.Millis)
			}
			last = key
			continue
		}
		last = Key{}
		if h := e.Handoff; h != nil && IsRejected(h) {
			key.Kind = Handoff
			r.fail(key, Failure{Millis: e.Millis, Task: e.ID.String(), Serial: uint64(h.Number), Final: true})
		} else if failed(e) {
			key.Kind = Attempt
			r.fail(key, Failure{Millis: e.Millis, Task: e.ID.String(), Serial: e.Index})
		}
	}
}

// succeeded returns the kind of operation that succeeded in an event, or 0.
func succeeded(e *task.Event) Kind {
	switch {
	case e.From == 0:
		return Submission
	case e.State == ledger.StateCompleted && e.From != e.State:
		return Attempt
	case e.Handoff != nil && e.Handoff.State == task.HandoffAccepted:
		return Handoff
	}
	return 0
}

// failed reports whether an event ends an attempt or a task with an error. A release or a cancellation does not.
func failed(e *task.Event) bool {
	switch e.State {
	case ledger.StateFailed, ledger.StateTimedOut:
		return e.From != e.State && !e.Evaluation
	case ledger.StateSubmitted, ledger.StateReady, ledger.StateUnknown, ledger.StateRollingBack:
		withError := e.Said == task.SaidNothing || e.Said == task.SaidRejected || e.Said == task.SaidDeclined
		blamed := withError && !e.Excused && !e.Consent
		return e.Agent != "" && !e.Evaluation && (blamed || e.InOutage)
	}
	return false
}

// IsRejected reports whether the last receiver of an offer refused it, or did not respond in time.
func IsRejected(h *task.Handoff) bool {
	expired := h.State == task.HandoffEnded && h.AnswerByMillis > 0 && h.ChangedMillis >= h.AnswerByMillis
	return h.State == task.HandoffRefused || expired
}

// Report returns the streaks and successes within the Window before now, for the fleets that visible selects.
func (r *Recorder) Report(nowMillis int64, visible func(fleet string) bool) (list []Streak) {
	r.mu.Lock()
	defer r.mu.Unlock()
	expired := nowMillis - Window.Milliseconds()
	for key := range r.failures {
		r.dropFailures(key, expired)
		if failures := r.failures[key]; failures != nil && visible(key.Fleet) {
			list = append(list, Streak{Key: key, Failures: slices.Clone(failures)})
		}
	}
	for key, at := range r.successes {
		if at > expired && visible(key.Fleet) {
			list = append(list, Streak{Key: key, SuccessMillis: at})
		}
	}
	return list
}
