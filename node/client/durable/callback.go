package durable

// A callback's step saves its URL in an inner step before the function runs, so every try and every replay passes the
// same one. The whole URL is saved, because an effect's input must not change with a worker's public URL.

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"strings"

	"github.com/quorate/quorate/node/api"
)

const (
	publicURLVariable = "QUORATE_PUBLIC_URL"
	publicURLRemedy   = "the address at which other services reach the nodes, such as https://hooks.example.com, without a query or a password"
	testPublicURL     = "https://quorate.invalid" // so that a provider that the test has not mocked reaches no cluster
)

var publicURLPattern = regexp.MustCompile(`^https?://[^\s/?#@:][^\s/?#@]*(/[^\s?#]*)?$`)

// callbackCreator is a [stepStore] that creates tickets.
type callbackCreator interface {
	CreateCallback(ctx context.Context, id string, in api.CallbackRequest) (api.Callback, error)
}

// Callback is a [Step] that passes a secret URL to fn, which gives it to another service. It returns the name of a
// [Signal]. Each POST of a new body to the URL becomes that signal, even before the handler waits, so read it in a loop
// until the expected event arrives. The URL starts with [Config.PublicURL], and works until the task ends or continues.
//
// If fn is interrupted, it runs again with the same URL. It may call an [Effect].
func Callback[In any](ctx context.Context, name string, fn func(ctx context.Context, url string, in In) error, in In, options ...Option) (signal string, err error) {
	set, err := stepSettings(name, forStep, options)
	if err != nil {
		return "", err
	}
	s, err := beginStep(ctx, name, &set, in)
	if err != nil {
		return "", err
	}
	defer s.end()
	signal, err = compute(ctx, s, &set, false, func(ctx context.Context) (string, error) {
		saved, err := savedCallback(ctx, s.name)
		if err != nil {
			return "", err
		}
		return saved.Signal, fn(ctx, saved.URL, in)
	})
	if _, hasURL := s.run.step(s.name + api.CallbackStepSuffix); err == nil && !hasURL {
		return "", s.run.differs(s.name, "was saved without a callback")
	}
	return inTurn(s, signal, err)
}

// savedCallback returns the callback of the enclosing step, which it creates and saves unless it is kept.
func savedCallback(ctx context.Context, step string) (saved api.SavedCallback, err error) {
	s, err := beginStep(ctx, strings.TrimPrefix(api.CallbackStepSuffix, "/"), &settings{}, nil)
	if err != nil {
		return saved, err
	}
	defer s.end()
	if !s.replays() {
		if err := s.createCallback(ctx, step); err != nil {
			return saved, err
		}
	}
	saved, err = outcome[api.SavedCallback](s.run, s.name, api.StepValue)
	return inTurn(s, saved, err)
}

func (s *scope) createCallback(ctx context.Context, step string) error {
	r := s.run
	base := r.publicURL()
	if !publicURLPattern.MatchString(base) {
		return r.fail(fmt.Errorf("callback %q needs a valid URL; set Config.PublicURL or QUORATE_PUBLIC_URL to %s", step, publicURLRemedy))
	}
	creator, supported := r.store.(callbackCreator)
	if !supported {
		return r.fail(fmt.Errorf("callback %q needs a client or an embedded node, which this worker does not have", step))
	}
	created, err := persist(ctx, r, func(ctx context.Context) (api.Callback, error) {
		return creator.CreateCallback(ctx, r.Lease.TaskID, api.CallbackRequest{AgentID: r.AgentID, Epoch: r.Lease.Epoch, Name: step})
	})
	if e := rejection(err); e != nil && e.Code != "stale_lease" {
		return r.fail(fmt.Errorf("callback %q was rejected: %w", step, err))
	}
	if err != nil {
		return err
	}
	value, err := encodeValue(created.Saved(base))
	if err != nil {
		return r.fail(fmt.Errorf("callback %q: %w", step, err))
	}
	return s.open(nil, api.StepRequest{Name: s.name, Value: value})
}

// publicURL may return an invalid URL, because the variable must not stop a program that has no callback.
func (r *run) publicURL() string {
	switch {
	case r.attempt == nil: // under client.Work
		return os.Getenv(publicURLVariable)
	case r.attempt.inTest():
		return testPublicURL
	}
	return r.attempt.app.publicURL
}
