package stream

import (
	"context"

	"github.com/quorate/quorate/node/api"
)

// Worker is the node's side of an agent's session. Take must not be called concurrently; the other
// methods are safe for concurrent use.
type Worker interface {
	// Welcome returns the session's first message, and an event for each task in the hello that the
	// agent no longer holds.
	Welcome() (api.WorkWelcome, []api.SessionEvent)
	// Take waits for up to limit tasks. It returns none if ctx is done.
	Take(ctx context.Context, limit int) ([]api.Lease, error)
	Settle(ctx context.Context, list []api.Settlement) ([]api.SettleVerdict, error)
	// Claim records starts and progress. It returns an event for each task that the agent no longer
	// holds.
	Claim(ctx context.Context, list []api.HeldClaim) ([]api.SessionEvent, error)
	// Return gives unstarted tasks back.
	Return(list []api.Held)
	// Events returns up to limit events about held tasks. An error closes the session. Told signals
	// that events may be available.
	Events(limit int) ([]api.SessionEvent, error)
	Told() <-chan struct{}
	Over() <-chan struct{} // closed when the session must stop; Why returns the cause
	Why() error
	Leaving() <-chan struct{} // closed when the node is shutting down
	Close()
}
