package durable

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"

	"github.com/quorate/quorate/internal/stable"
	"github.com/quorate/quorate/node/api"
)

// Signal sends the task a signal, which is queued until its handler waits for it. Its only option is [Key].
func (h *Handle[Out]) Signal(ctx context.Context, name string, value any, options ...Option) error {
	set, err := stepSettings(name, forSend, options)
	if err != nil {
		return err
	}
	in := api.SignalRequest{Name: name, Key: set.spec.IdempotencyKey}
	if in.Value, err = stable.JSON(value); err != nil {
		return fmt.Errorf("durable: the value for %q is not JSON: %w", name, err)
	}
	log := requestLogOf(ctx)
	digest := log.digest(ctx, in.Key, h.ID, name, []byte(in.Value))
	wasSent := log.replay(digest) != ""
	if value, differs := stable.EarlierJSON(in.Value); !wasSent && differs {
		wasSent = log.replay(log.digest(ctx, in.Key, h.ID, name, value)) != ""
	}
	if in.Key == "" {
		in.Key = "auto-" + randomName() // a retry after a lost response must not deliver it again
	}
	switch {
	case wasSent && h.replayed != nil:
		return h.replayed.skipSignal(ctx, in)
	case wasSent:
		return nil
	}
	id, err := h.taskID(ctx)
	if err != nil {
		return err
	}
	if _, err := h.app.clientFor(ctx).Signal(h.app.traced(ctx), id, in); err != nil {
		return err
	}
	log.note(digest, in.Key)
	return nil
}

// Answer answers the task's question with this name.
func (h *Handle[Out]) Answer(ctx context.Context, name string, value any) error {
	steps, err := h.Steps(ctx)
	if err != nil {
		return err
	}
	for _, s := range steps {
		if s.Name == name && s.Kind == api.StepQuestion {
			return h.Signal(ctx, name, value)
		}
	}
	return fmt.Errorf("durable: task %s has not asked the question %q; Steps lists its questions", h.ID, name) // it would be queued as a signal
}

// Steps returns the task's steps, in the order of their last change.
func (h *Handle[Out]) Steps(ctx context.Context) ([]api.Step, error) {
	return request(ctx, h, func(id string) ([]api.Step, error) { return h.app.clientFor(ctx).AllSteps(h.app.traced(ctx), id) })
}

// Stream yields the task's events from the beginning until it ends, through any outage. After an event
// of the type [api.StreamEventReset], discard the text of that step. An error is the last element.
func (h *Handle[Out]) Stream(ctx context.Context) iter.Seq2[api.StreamEvent, error] {
	return func(yield func(api.StreamEvent, error) bool) {
		after, left := "", false
		_, err := persist(ctx, h.app, func(ctx context.Context) (any, error) {
			id, err := h.taskID(ctx)
			if err != nil {
				return nil, err
			}
			err = h.app.clientFor(ctx).Stream(ctx, id, after, func(e api.StreamEvent) error {
				if after, left = e.ID, !yield(e, nil); left {
					return errors.New("the reader has left")
				}
				return nil
			})
			if left {
				err = nil
			}
			return nil, err
		})
		if err != nil {
			yield(api.StreamEvent{}, err)
		}
	}
}

// File opens a file that the task has stored. The caller must close it.
func (h *Handle[Out]) File(ctx context.Context, name string) (io.ReadCloser, error) {
	id, err := h.taskID(ctx)
	if err != nil {
		return nil, err
	}
	_, content, err := h.app.clientFor(ctx).OpenFile(h.app.traced(ctx), id, name)
	return content, err
}
