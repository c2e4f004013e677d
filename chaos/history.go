package chaos

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/quorate/quorate/chaos/internal/driver"
	"github.com/quorate/quorate/node/api"
)

// Answer is the outcome of a request as seen by the client.
type Answer string

// Request outcomes.
const (
	Acked   Answer = "acked"   // applied and acknowledged
	Refused Answer = "refused" // definitely not applied
	Unknown Answer = "unknown" // no response, or an inconclusive one
)

// Span holds the logical clock ticks at which an operation started and returned. If two spans do not
// overlap, one operation really finished before the other began.
type Span struct {
	Began int64 `json:"began"`
	Ended int64 `json:"ended"`
}

// before reports whether s ended before t began.
func (s Span) before(t Span) bool { return s.Ended < t.Began }

// Submission is one attempt to submit a task. Each retry is recorded separately.
type Submission struct {
	Span
	Key      string `json:"key"`
	TaskID   string `json:"task_id,omitempty"`
	State    string `json:"state,omitempty"`
	Replayed bool   `json:"replayed,omitempty"`
	Answer   Answer `json:"answer"`
}

// Grant is one lease granted to a worker.
type Grant struct {
	Span
	TaskID  string `json:"task_id"`
	AgentID string `json:"agent_id"`
	Epoch   uint64 `json:"epoch"`
	Handed  bool   `json:"handed,omitempty"` // granted by a handoff, which the ledger records
}

// Settling is one attempt to complete or fail a leased task.
type Settling struct {
	Span
	TaskID   string `json:"task_id"`
	AgentID  string `json:"agent_id"`
	Epoch    uint64 `json:"epoch"`
	Verdict  string `json:"verdict"` // complete or fail
	Result   string `json:"result,omitempty"`
	State    string `json:"state,omitempty"` // from the response
	Replayed bool   `json:"replayed,omitempty"`
	Code     string `json:"code,omitempty"` // error code, if rejected
	Answer   Answer `json:"answer"`
}

// Sight is one node's view of a task at the end of a run.
type Sight struct {
	NodeID  string `json:"node_id"`
	TaskID  string `json:"task_id"`
	State   string `json:"state"`
	AgentID string `json:"agent_id,omitempty"`
	Epoch   uint64 `json:"epoch"`
	Result  string `json:"result,omitempty"`
}

// Book is one node's full audit ledger, read from its disk at the end of a run.
type Book struct {
	NodeID  string          `json:"node_id"`
	Bad     []api.BadRecord `json:"bad,omitempty"`
	Records []api.Record    `json:"records"`
}

// History records all client requests and responses. Its methods are safe for concurrent use. Read
// the slices only after all clients have stopped.
type History struct {
	Submissions []Submission `json:"submissions"`
	Grants      []Grant      `json:"grants"`
	Settlings   []Settling   `json:"settlings"`
	Sights      []Sight      `json:"sights"`
	Books       []Book       `json:"books"`
	Effects     []Effect     `json:"effects"`
	Stays       []Stay       `json:"stays"`

	mu    sync.Mutex // guards the slices while recording
	clock atomic.Int64
}

// tick advances the logical clock and returns its value.
func (h *History) tick() int64 { return h.clock.Add(1) }

// record appends v to list, which must be a field of h.
func record[T any](h *History, list *[]T, v T) {
	h.mu.Lock()
	defer h.mu.Unlock()
	*list = append(*list, v)
}

// await calls the function done repeatedly, with h locked, until it returns true.
func (h *History) await(ctx context.Context, done func(*History) bool) error {
	return driver.Until(ctx, "the load has produced the required events", func(context.Context) (bool, error) {
		h.mu.Lock()
		defer h.mu.Unlock()
		return done(h), nil
	})
}
