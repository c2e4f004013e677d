package oracle

import (
	"fmt"
	"sync"
	"time"

	"github.com/quorate/quorate/chaos/internal/tally"
)

// Task holds the observations that the submitter, the workers and the mock target made about one task.
type Task struct {
	ID     string `json:"task_id"`
	Effect bool   `json:"effect,omitempty"` // the task is exactly_once and needs approval
	Gated  bool   `json:"gated,omitempty"`
	// MayFail is true if the task is expected to fail, because it is rejected or has a bad input.
	MayFail bool `json:"may_fail,omitempty"`
	// Steady is true if the task's workers neither fail nor return it. Only a new leader may then end its lease early.
	Steady bool `json:"steady,omitempty"`
	// LeasedUntil is the earliest time at which the task's first lease can expire.
	LeasedUntil time.Time `json:"leased_until"`
	// Approved is when the task's approval was first sent.
	Approved time.Time `json:"approved,omitzero"`
	Starts   []Start   `json:"starts,omitempty"`
	// Acts are the times at which the target performed the effect.
	Acts []time.Time `json:"acts,omitempty"`
	// Verified is true once a verifier has asked the target whether the effect happened.
	Verified bool `json:"verified,omitempty"`
	// Restored is when the cluster was restored from a backup in which the task was unfinished.
	Restored time.Time `json:"restored,omitzero"`
	// State is the task's final state, or empty if the task never finished.
	State  string `json:"state,omitempty"`
	Result string `json:"result,omitempty"`
	// Why is the cluster's explanation of why the task did not complete.
	Why string `json:"why,omitempty"`
}

// Start is one call of a worker's handler.
type Start struct {
	Agent string    `json:"agent_id"`
	Epoch uint64    `json:"epoch"`
	At    time.Time `json:"at"`
	// Reserved is when the attempt was granted a reservation. From then on, the task's lease must survive
	// the loss of a leader.
	Reserved time.Time `json:"reserved,omitzero"`
	// GaveUp is when the worker stopped the attempt, if its lease may have been about to expire. A worker does that
	// after a long outage, and then returns the task.
	GaveUp time.Time `json:"gave_up,omitzero"`
}

// Hold is an interval in which an agent was entitled to act as the only holder
// of a reservation, or as the leader of a fleet.
type Hold struct {
	Name   string    `json:"name"`
	Leader bool      `json:"leader,omitempty"`
	Agent  string    `json:"agent_id"`
	From   time.Time `json:"from"`
	Until  time.Time `json:"until"`
}

// Event is one webhook delivery.
type Event struct {
	ID      string `json:"event_id"`
	Content string `json:"content"`
}

// Log collects observations. Its methods are safe for concurrent use; read its
// fields only after the run.
type Log struct {
	Tasks    map[string]*Task `json:"tasks"` // by idempotency key
	Holds    []Hold           `json:"holds"`
	Slots    []Hold           `json:"slots,omitempty"` // uses of the one slot of a limit's key; Agent is the task's key
	Events   []Event          `json:"events"`
	Bills    []Bill           `json:"bills,omitempty"`
	Counts   map[string]int   `json:"counts"`
	Reported []Violation      `json:"reported,omitempty"`

	mu     sync.Mutex
	direct *tally.Tally // see Checked
}

// NewLog returns an empty log.
func NewLog() *Log {
	return &Log{Tasks: map[string]*Task{}, Counts: map[string]int{}, direct: NewTally()}
}

// With calls f while the log is locked.
func (l *Log) With(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f()
}

// Task calls f with a task's record, creating it if needed, while the log is locked.
func (l *Log) Task(key string, f func(*Task)) {
	l.With(func() {
		if l.Tasks[key] == nil {
			l.Tasks[key] = &Task{}
		}
		f(l.Tasks[key])
	})
}

// Held records the interval h. The interval ends now, or at h.Until if that is earlier.
func (l *Log) Held(h Hold) {
	if now := time.Now(); now.Before(h.Until) {
		h.Until = now
	}
	if !h.Until.Before(h.From) {
		l.With(func() { l.Holds = append(l.Holds, h) })
	}
}

// Count records that a kind of work or fault was exercised.
func (l *Log) Count(kind string) { l.With(func() { l.Counts[kind]++ }) }

// Report records a violation that was observed directly.
func (l *Log) Report(rule, format string, args ...any) {
	l.With(func() { l.Reported = append(l.Reported, Violation{Rule: rule, Detail: fmt.Sprintf(format, args...)}) })
}
