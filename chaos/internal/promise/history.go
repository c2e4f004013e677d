package promise

import (
	"fmt"
	"slices"
	"sync"
	"time"
)

// Kind is the type of an [Event].
type Kind string

// Events of the whole cluster. The model skips the tasks that began before Begin, and after a Restore it only counts the
// effects of the tasks that began before it.
const (
	Begin     Kind = "begin"     // the cluster has a ledger format that keeps the promises
	Restore   Kind = "restore"   // the cluster is about to lose a part of its history
	Isolation Kind = "isolation" // Node could reach no other node from Sent until At
)

// Events of one task.
const (
	Submit       Kind = "submit"       // its customer will record its End, and its holders their Effect
	Grant        Kind = "grant"        // a response to POST /v1/leases
	Go           Kind = "go"           // a response to POST /v1/actions, also a repeated one
	Accept       Kind = "accept"       // a response to the accept of a handoff, also a repeated one
	Renewal      Kind = "renewal"      // an acknowledged start, renewal or progress report
	Rejection    Kind = "rejection"    // a renewal was rejected because the lease has ended
	Report       Kind = "report"       // the holder has stopped, and is about to send its outcome
	Cancel       Kind = "cancel"       // a cancellation is about to be sent
	Effect       Kind = "effect"       // the holder has acted on the target
	Verification Kind = "verification" // a hook or a person has read the target
	Rollback     Kind = "rollback"     // a hook has undone the effect
	End          Kind = "end"          // a response had a final state
)

// Event is one observation of a client.
type Event struct {
	Kind   Kind   `json:"kind"`
	Key    string `json:"key,omitempty"` // the task's idempotency key
	TaskID string `json:"task_id,omitempty"`
	Agent  string `json:"agent_id,omitempty"`
	Epoch  uint64 `json:"epoch,omitempty"`
	Node   string `json:"node,omitempty"` // of a Renewal or an Isolation: its URL

	At    time.Time `json:"at"`             // when the client recorded it; for a response, when that arrived
	Sent  time.Time `json:"sent,omitzero"`  // of a promise: when its request was sent
	Until time.Time `json:"until,omitzero"` // of a promise: its end

	NotDone     bool   `json:"not_done,omitempty"`     // of a Report or Verification: the effect did not happen
	HandsOff    bool   `json:"hands_off,omitempty"`    // of a Report: the holder offers its attempt to another agent
	Undoable    bool   `json:"undoable,omitempty"`     // of a Submit: an unknown outcome is rolled back
	TimeLimited bool   `json:"time_limited,omitempty"` // of a Submit: the task has an attempt timeout
	State       string `json:"state,omitempty"`        // of an End
}

// isPromise reports whether the event promises time to a holder.
func (e Event) isPromise() bool { return slices.Contains([]Kind{Grant, Go, Accept, Renewal}, e.Kind) }

const timeFormat = "15:04:05.000"

func (e Event) String() string {
	text := e.At.Format(timeFormat) + " " + string(e.Kind)
	if e.Epoch != 0 {
		text += fmt.Sprint(" epoch ", e.Epoch)
	}
	if e.Agent != "" {
		text += " " + e.Agent
	}
	switch {
	case e.isPromise():
		text += fmt.Sprintf(", sent %s, until %s", e.Sent.Format(timeFormat), e.Until.Format(timeFormat))
	case e.NotDone:
		text += ", not done"
	case e.Undoable || e.TimeLimited:
		text += fmt.Sprintf(", undoable %v, time limited %v", e.Undoable, e.TimeLimited)
	case e.State != "":
		text += " " + e.State
	}
	return text
}

// History collects events. The zero value is empty, and its methods are safe for concurrent use.
type History struct {
	mu     sync.Mutex // guards events
	events []Event
}

// Record adds an event, and sets its time to the present unless it has one.
func (h *History) Record(e Event) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if e.At.IsZero() {
		e.At = time.Now()
	}
	h.events = append(h.events, e)
}

// Events returns the events in the order in which they were recorded.
func (h *History) Events() []Event {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.events)
}

// PromisedEnd returns the end of a lease whose response has just arrived. The lease began no earlier than its request
// was sent. The response's lease_expires_at, which may be zero, is more exact. It is in ledger time, so it counts only
// if it lies where the client's own clock expects it.
func PromisedEnd(sent, received time.Time, lease time.Duration, expires time.Time) time.Time {
	stated := expires.Sub(sent)
	if stated > lease && stated <= received.Sub(sent)+lease {
		return sent.Add(stated)
	}
	return sent.Add(lease)
}
