package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/node/api"
)

// ErrInDoubt indicates that an action may or may not have happened. The action is not retried until
// a verify hook or a person resolves it.
var ErrInDoubt = errors.New("client: the action may have happened")

// Action performs an effect that must not be repeated blindly. It declares the intent, waits for
// the decision "go", calls fn with the fencing epoch, and records the result. The intent needs an
// agent_id and an idempotency key. If the same intent (idempotency key and request) was already
// performed, Action returns the earlier result without calling fn.
//
// The context and errors of fn behave like those of a [Handler]. fn must return an error if it
// stops early: nil means that the effect happened.
//
// The returned error wraps [ErrInDoubt] if this call leaves it unknown whether the effect happened.
// That includes any failure of an exactly_once action, unless the error is marked with [NotDone].
// If the action is unknown already, the error is an *api.Error with the code unknown_verify_first.
func (c *Client) Action(ctx context.Context, intent api.ActionRequest, fn func(ctx context.Context, v api.ActionVerdict) (result any, err error)) (json.RawMessage, error) {
	if intent.IdempotencyKey == "" || intent.AgentID == "" {
		return nil, errors.New("client: action: agent_id and idempotency_key are required")
	}
	if intent.InstanceID == "" {
		intent.InstanceID = newKey() // distinguishes concurrent calls with the same key
	}
	if intent.WaitSeconds == 0 {
		intent.WaitSeconds = actionWait.Seconds()
	}
	pause := backoff{}
	for {
		v, err := c.Declare(ctx, intent)
		if err != nil {
			return nil, err
		}
		switch v.Decision {
		case api.DecisionDone:
			return v.Result, nil
		case api.DecisionGo:
			return c.act(api.WithCreator(ctx, v.TaskID), intent.AgentID, v, fn)
		case api.DecisionWait, api.DecisionInProgress:
			if !pause.again(ctx, nil) {
				return nil, fmt.Errorf("client: action %s is %s: %w", v.TaskID, v.Decision, ctx.Err())
			}
		case api.DecisionUnknown:
			return nil, fmt.Errorf("%w: task %s is %s", ErrInDoubt, v.TaskID, v.State)
		default:
			if v.Error != nil {
				return nil, v.Error
			}
			return nil, fmt.Errorf("client: action %s: %s", v.TaskID, v.Decision)
		}
	}
}

// actionWait is how long one Declare request waits for a decision.
const actionWait = 30 * time.Second

// act calls fn while renewing the lease, and records the outcome.
func (c *Client) act(ctx context.Context, agent string, v api.ActionVerdict, fn func(context.Context, api.ActionVerdict) (any, error)) (json.RawMessage, error) {
	var failed error
	s, state, err := c.RunAttempt(ctx, Attempt{AgentID: agent, ReportTimeout: requestTimeout + drainAckTimeout, // long enough to fail over from one frozen node
		Lease: api.Lease{TaskID: v.TaskID, Epoch: v.Epoch, LeaseSeconds: v.LeaseSeconds, AttemptTimeoutSeconds: v.AttemptTimeoutSeconds},
		Perform: func(ctx context.Context) api.Settlement {
			var result any
			result, failed = fn(ctx, v)
			return settlementOf(result, failed, true)
		}})
	recordedFailure := err == nil && s.Verdict == api.VerdictFail && state != "unknown" && state != "rolling_back"
	if failed != nil && api.ExactlyOnce(v.Guarantee) && !s.NotDone && !recordedFailure {
		failed = errors.Join(ErrInDoubt, failed)
	}
	if err != nil {
		return s.Result, errors.Join(failed, err)
	}
	return s.Result, failed
}
