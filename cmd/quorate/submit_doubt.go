package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// adviseKey adds the idempotency key to the error of a submission that may have stored its task.
func adviseKey(err error, key string) error {
	e := *problem(err)
	if e.Retry != api.RetrySameKey {
		return err
	}
	advice := "the task may exist, so repeat the command with --key " + key
	if errors.Is(err, client.ErrNoAnswer) && !errors.Is(err, context.Canceled) { // it is printed without a hint
		return fmt.Errorf("%w\n  %s", err, advice)
	}
	return addHint(&e, advice)
}

// adviceForBatch says how to continue after a batch whose tasks may have been stored.
func adviceForBatch(specs []api.TaskSpec) string {
	if slices.ContainsFunc(specs, func(s api.TaskSpec) bool { return s.IdempotencyKey == "" }) {
		return "a task without a key would be stored twice, so look for these with `quorate task list` before you resume"
	}
	return "they have keys, so it is safe to submit them again"
}

// adviseAfterSubmit corrects a temporary error of the wait for a submitted task. The read had no effect, but the command had.
func adviseAfterSubmit(err error, id, key string) error {
	if err == nil {
		return nil
	}
	e := *problem(err)
	if e.Retry == api.RetryNo || e.Code == "interrupted" { // the hint of the latter names the task
		return err
	}
	e.Retry = api.RetrySameKey
	return addHint(&e, fmt.Sprintf("task %s is submitted; to wait again, repeat the command with --key %s", id, key))
}

func addHint(e *api.Error, hint string) *api.Error {
	if e.Hint != "" {
		hint = e.Hint + "; " + hint
	}
	return e.WithHint("%s", hint)
}
