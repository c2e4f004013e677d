package durable

import (
	"context"
	"encoding/json"

	"github.com/quorate/quorate/node/api"
)

// A rollback task may run more than once, so it must not call an effect's handler. It calls the effect as a child
// instead, which has the effect's guarantee and verifier.

// rollbackContext is the context of a rollback or undo task.
type rollbackContext struct {
	Of    string          `json:"rollback"`
	Step  string          `json:"step"`  // only for an undo step
	Input json.RawMessage `json:"input"` // of the original task, unless it is large
}

// asRollback returns the context of an attempt, and reports whether it belongs to a rollback task.
func (a *Attempt) asRollback() (c rollbackContext, ok bool) {
	ok = json.Unmarshal(a.Context, &c) == nil && c.Of != "" && c.Of == a.lease.ParentTaskID
	return c, ok
}

// rollbackInput returns a rollback task's own input, or else that of the original task.
func (a *Attempt) rollbackInput(ctx context.Context, c rollbackContext) (json.RawMessage, error) {
	switch {
	case len(a.lease.Input) > 0 || c.Step != "":
		return a.lease.Input, nil
	case c.Input != nil:
		return c.Input, nil
	}
	original, err := a.app.client.Task(ctx, c.Of, 0)
	return original.Input, err
}

// performRollback calls the effect for a rollback task.
func (d *Declared[In, Out]) performRollback(ctx context.Context, a *Attempt, c rollbackContext) (any, error) {
	input, err := a.rollbackInput(ctx, c)
	if err != nil {
		return nil, err
	}
	likeRollback := Spec(func(s *api.TaskSpec) {
		s.Action, s.Target = a.lease.Action, a.lease.Target // the declaration may have a wildcard
		s.Context = a.Context
	})
	anyResult := (*Declared[In, json.RawMessage])(d)
	return call(ctx, input, func(ctx context.Context, in In) (json.RawMessage, error) {
		return Call(ctx, "effect", anyResult, in, Key(a.Key+"-effect"), likeRollback)
	})
}
