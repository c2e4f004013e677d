package dispatch

import (
	"context"
	"slices"

	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/sched"
)

// MaxSkipped is how many queued tasks of the same capability a lease call skips to reach a selected task.
const MaxSkipped = 256

// Selection narrows one lease call without changing the agent's manifest.
type Selection struct {
	// Capabilities replace the agent's own. Those that the agent lacks are ignored.
	Capabilities []string
	// TaskID, if set, is the only task to take from the queue. A task that was already assigned to the
	// agent, or offered to it, can still be returned.
	TaskID string
	// InOrder makes a batch consist of the tasks that successive calls for one task would get.
	InOrder bool

	skipped []lease.Grant // leased on the way to TaskID, and returned when the call ends
}

type selectionKey struct{}

// WithSelection applies s to the lease call that uses the returned context. Do not use it for concurrent calls.
func WithSelection(ctx context.Context, s Selection) context.Context {
	return context.WithValue(ctx, selectionKey{}, &s)
}

// selectionOf returns the selection of a lease call, or nil. The methods of Selection accept nil.
func selectionOf(ctx context.Context) *Selection {
	s, _ := ctx.Value(selectionKey{}).(*Selection)
	return s
}

// narrow returns the selected capabilities that caps cover.
func (s *Selection) narrow(caps []string) []string {
	if s == nil {
		return caps
	}
	return slices.DeleteFunc(slices.Clone(s.Capabilities), func(c string) bool { return !sched.Matches(caps, c) })
}

// keep returns the selected grants, and sets the others aside so that the queue does not return them again.
func (s *Selection) keep(got []lease.Grant) []lease.Grant {
	if s == nil || s.TaskID == "" {
		return got
	}
	return slices.DeleteFunc(got, func(g lease.Grant) bool {
		other := g.ID.String() != s.TaskID
		if other {
			s.skipped = append(s.skipped, g)
		}
		return other
	})
}

func (s *Selection) exhausted() bool { return s != nil && len(s.skipped) > MaxSkipped }

// returnSkipped returns the skipped tasks to their queues. That uses none of their attempts. It waits for the
// shard leaders, because the caller's next request must not find those tasks assigned.
func (d *Dispatcher) returnSkipped(s *Selection) {
	d.awaitReturns(s.skipped)
	s.skipped = nil
}
