package durable

import (
	"context"
	"iter"
	"maps"
	"slices"

	"github.com/quorate/quorate/node/api"
)

// Message is a message that a quorum has stored. Its reply is the outcome of the run that reads it.
type Message[State any] struct {
	ID  string
	key *KeyHandle[State]
}

// Run waits until a run has read the message, through any outage. If that run's wait loses in [First], the message
// moves on to the next run.
func (m *Message[State]) Run(ctx context.Context) (*Handle[State], error) {
	Current(ctx).countWait(1)
	defer Current(ctx).countWait(-1)
	app := m.key.app
	for {
		reply, err := persist(ctx, app, func(ctx context.Context) (api.KeyedReply, error) {
			return app.clientFor(ctx).KeyedReply(ctx, m.key.ref(ctx), m.ID, longPoll)
		})
		if err != nil {
			return nil, err
		}
		if reply.TaskID != "" {
			return &Handle[State]{ID: reply.TaskID, app: app}, nil
		}
	}
}

// Result is [Handle.Result] for the message's run. It returns the state that the run has left.
func (m *Message[State]) Result(ctx context.Context) (none State, err error) {
	run, err := m.Run(ctx)
	for err == nil {
		state, failure := run.Result(ctx)
		if failure != nil && ctx.Err() != nil {
			return none, failure
		}
		ended := run.ID
		run, err = m.Run(ctx)
		if err == nil && run.ID == ended {
			return state, failure
		}
	}
	return none, err
}

// Stream is [Handle.Stream] for the message's run. If the message moves on to the next run, the earlier text is reset.
func (m *Message[State]) Stream(ctx context.Context) iter.Seq2[api.StreamEvent, error] {
	return func(yield func(api.StreamEvent, error) bool) {
		run, err := m.Run(ctx)
		for err == nil && run != nil {
			run, err = m.streamRun(ctx, run, yield)
		}
		if err != nil {
			yield(api.StreamEvent{}, err)
		}
	}
}

// streamRun returns the run to which the message has moved, or nil if the stream is over.
func (m *Message[State]) streamRun(ctx context.Context, run *Handle[State], yield func(api.StreamEvent, error) bool) (*Handle[State], error) {
	owner := run
	streamed := map[string]bool{}
	for e, err := range run.Stream(ctx) {
		switch e.Type {
		case api.StreamEventText:
			streamed[e.Name] = true
		case api.StreamEventEnd:
			owner, err = m.Run(ctx)
		}
		if err != nil || owner.ID == run.ID && !yield(e, nil) {
			return nil, err
		}
	}
	if owner.ID == run.ID {
		return nil, nil
	}
	for _, step := range slices.Sorted(maps.Keys(streamed)) {
		if !yield(api.StreamEvent{Type: api.StreamEventReset, Name: step}, nil) {
			return nil, nil
		}
	}
	return owner, nil
}
