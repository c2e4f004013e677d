package durable

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

const (
	publishPrefix = "!publish:"
	maxLabelChars = 40 // of a published name in the name of its step, as in the other SDKs
)

// ErrNotPublished is wrapped by the error of [Published] for a missing value, and of a wait whose task has ended.
var ErrNotPublished = errors.New("durable: the value has not been published")

// Publish saves a value for [Published] and [WaitPublished]. It is a step, so a replay does not bring back an older value.
func Publish(ctx context.Context, name string, value any) error {
	s, err := begin(ctx, func(s *scope) (err error) {
		defer s.freeNames(true) // concurrent calls have no results that a replay could swap
		s.name, err = s.claim(operation{name: fmt.Sprintf("%s%.*s", publishPrefix, maxLabelChars, name), kind: api.StepValue})
		return err
	})
	if err != nil {
		return err
	}
	defer s.end()
	if !s.run.protocol3 {
		return s.release(client.Release(errors.New("a published value needs step protocol 3; finish the cluster's upgrade"), time.Minute))
	}
	if s.replays() {
		return nil
	}
	values, err := encodeValue(map[string]any{name: value})
	if err != nil {
		return s.run.fail(fmt.Errorf("cannot publish %q: %w", name, err))
	}
	return s.open(nil, api.StepRequest{Name: s.name, Value: values, Publish: true})
}

// Publisher is a [*Handle] or a [*KeyHandle].
type Publisher interface {
	values(ctx context.Context, name string, after uint64, wait time.Duration) (api.PublishedValues, error)
	owner() *App
}

func (h *Handle[Out]) owner() *App      { return h.app }
func (k *KeyHandle[State]) owner() *App { return k.app }

func (h *Handle[Out]) values(ctx context.Context, name string, after uint64, wait time.Duration) (api.PublishedValues, error) {
	return request(ctx, h, func(id string) (api.PublishedValues, error) {
		return h.app.clientFor(ctx).TaskValues(ctx, id, name, after, wait)
	})
}

func (k *KeyHandle[State]) values(ctx context.Context, name string, after uint64, wait time.Duration) (api.PublishedValues, error) {
	return k.app.clientFor(ctx).KeyedValues(ctx, k.ref(ctx), name, after, wait)
}

// Published returns the latest value that a task, or a run of a key, has published under this name.
func Published[T any](ctx context.Context, from Publisher, name string) (none T, err error) {
	page, err := from.values(from.owner().traced(ctx), name, 0, 0)
	if err != nil {
		return none, err
	}
	return decodePublished[T](page, name)
}

// WaitPublished returns the published value once it exists, and equals one of wanted if there are any. It waits through
// any outage, but may miss a value that is soon replaced.
func WaitPublished[T any](ctx context.Context, from Publisher, name string, wanted ...T) (none T, err error) {
	Current(ctx).countWait(1)
	defer Current(ctx).countWait(-1)
	var page api.PublishedValues
	for !page.Finished {
		page, err = persist(ctx, from.owner(), func(ctx context.Context) (api.PublishedValues, error) {
			return from.values(ctx, name, page.Version, longPoll)
		})
		if err != nil {
			return none, err
		}
		if page.Values[name] == nil {
			continue
		}
		value, err := decodePublished[T](page, name)
		matches := len(wanted) == 0 || slices.ContainsFunc(wanted, func(w T) bool { return reflect.DeepEqual(w, value) })
		if err != nil || matches {
			return value, err
		}
	}
	return none, fmt.Errorf("%w: the task has ended without the awaited %q", ErrNotPublished, name)
}

func decodePublished[T any](page api.PublishedValues, name string) (value T, err error) {
	if page.Values[name] == nil {
		return value, fmt.Errorf("%w: %q", ErrNotPublished, name)
	}
	if err := json.Unmarshal(page.Values[name], &value); err != nil {
		return value, fmt.Errorf("durable: cannot read the published value %q: %w", name, err)
	}
	return value, nil
}
