package mcp

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/work/agents"
	"github.com/quorate/quorate/node/internal/work/handoff"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// workerTools holds the tools for performing tasks.
var workerTools = []*tool{
	row("claim_task", "Take a task handed off to you, or else the next one you can do. Keep its lease; end it with finish_task.",
		`{"type":"object","properties":{"me":{"type":"string","description":"your agent name, always the same"},"task_id":{"type":"string","description":"take only this task"},"can":{"type":"array","items":{"type":"string"},"description":"action:target, * for any target"},"wait":{"type":"integer","description":"seconds, up to 45"}},"required":["me"]}`,
		[]string{"register_agent", "lease", "renew", "accept_handoff"}, (*server).claim).notIdempotent(),
	row("report_progress", "Call every 10 minutes to keep a lease. A checkpoint lets another agent resume if you stop.",
		`{"type":"object","properties":{"lease":{"type":"string"},"note":{"type":"string"},"checkpoint":{"type":"object"}},"required":["lease"]}`,
		[]string{"progress", "save_checkpoint"}, (*server).progress),
	row("finish_task", "End a task or an effect. done: you saw it succeed. not_done: it failed and certainly had no effect. failed: any other error. "+
		"unknown: timeout, abort, or you can't tell. release: give it back without using an attempt.",
		`{"type":"object","properties":{"lease":{"type":"string"},"outcome":{"type":"string","enum":["done","failed","not_done","unknown","release"]},"not_done":{"type":"boolean","description":"with release: it certainly had no effect"},"retry_after_seconds":{"type":"number","description":"defers the next attempt"},"result":{"type":"object"},"error":{"type":"string"}},"required":["lease","outcome"]}`,
		[]string{"complete"}, (*server).finish),
	row("declare_effect", "Call before anything that must not happen twice (deploy, pay, send, delete). Act only on decision go, then finish_task.",
		`{"type":"object","properties":{"me":{"type":"string","description":"your agent name"},"do":{"type":"string","description":"verb:target"},"key":{"type":"string","description":"unique to this effect"},"input":{"type":"object"},`+attemptProperties+`},"required":["me","do","key"]}`,
		[]string{"declare_action", "renew"}, (*server).declare),
}

// claimAgain delivers a task that the agent already holds, with its newest handoff context.
func (s *server) claimAgain(ctx context.Context, t *api.Task) (any, error) {
	out := toolOutput{Again: true, Error: t.LastError}
	for _, offer := range slices.Backward(t.Handoffs) {
		h, err := handoff.GetOp.Call(ctx, s.table, ops.Wait{ID: offer.HandoffID})
		if err != nil {
			return nil, err
		}
		if h.Context != nil {
			if out.Handoff, err = json.Marshal(h.Context); err != nil {
				return nil, err
			}
			break
		}
	}
	l := t.AsLease()
	return s.deliver(ctx, t.AgentID, &l, out)
}

// deliver adds the full task to the tool output and extends the lease.
func (s *server) deliver(ctx context.Context, agent string, t *api.Lease, out toolOutput) (any, error) {
	out.TaskID, out.Do, out.Input, out.AttemptTimeout = t.TaskID, t.Action+":"+t.Target, t.Input, t.AttemptTimeoutSeconds
	out.taskDetails = taskDetails{Description: t.Description, Context: t.Context, FleetID: t.FleetID, Priority: t.Priority,
		Guarantee: t.Guarantee, Attempt: t.Attempt, IdempotencyKey: t.IdempotencyKey, Deadline: t.Deadline,
		SessionID: t.SessionID, ParentTaskID: t.ParentTaskID, Traceparent: t.Traceparent, Tracestate: t.Tracestate, Affinity: t.Affinity}
	if t.Checkpoint != nil {
		out.Checkpoint = t.Checkpoint.State
	}
	if len(t.Pitfalls) > 0 {
		out.Pitfalls = pitfalls(t.Pitfalls)
	}
	if t.Handoff != nil {
		out.Handoff = t.Handoff.Context
	}
	combineContext(t.Checkpoint, &out)
	l := lease{t.TaskID, agent, t.Epoch}
	if t.AttemptTimeoutSeconds > 0 { // start the task here: the timeout runs from the start, and models never report one
		if _, err := agents.StartOp.Call(ctx, s.table, ops.ID(l.task, l.claim())); err != nil {
			return nil, err
		}
	}
	return s.extendLease(ctx, l, out)
}

// taskDetails are the fields of a lease that only claim_task returns.
type taskDetails struct {
	Description    string          `json:"description,omitempty"`
	Context        json.RawMessage `json:"context,omitempty"`
	FleetID        string          `json:"fleet_id,omitempty"`
	Priority       string          `json:"priority,omitempty"`
	Guarantee      string          `json:"guarantee,omitempty"`
	Attempt        int             `json:"attempt,omitempty"`
	IdempotencyKey string          `json:"idempotency_key,omitempty"`
	Deadline       *time.Time      `json:"deadline,omitempty"`
	SessionID      string          `json:"session_id,omitempty"`
	ParentTaskID   string          `json:"parent_task_id,omitempty"`
	Traceparent    string          `json:"traceparent,omitempty"`
	Tracestate     string          `json:"tracestate,omitempty"`
	Affinity       string          `json:"affinity,omitempty"`
}

// extendLease renews the lease for leaseSeconds and adds it to out.
func (s *server) extendLease(ctx context.Context, l lease, out toolOutput) (any, error) {
	r, err := agents.RenewOp.Call(ctx, s.table, ops.ID(l.task, l.claim()))
	if err != nil {
		return nil, err
	}
	out.Lease, out.Until = l.String(), &r.ExpiresAt
	return out, nil
}

type progressArgs struct {
	Lease      string          `json:"lease"`
	Note       string          `json:"note"`
	Checkpoint json.RawMessage `json:"checkpoint"`
}

func (s *server) progress(ctx context.Context, in *progressArgs) (any, error) {
	l, err := readLease(in.Lease)
	if err != nil {
		return nil, err
	}
	if len(in.Checkpoint) > 0 {
		if _, err := tasks.CheckpointOp.Call(ctx, s.table, ops.ID(l.task, api.SaveRequest{AgentID: l.agent, Epoch: l.epoch, State: in.Checkpoint})); err != nil {
			return nil, withStopHint(err)
		}
	}
	c := l.claim()
	if c.Progress, err = json.Marshal(text.Redact(in.Note)); err != nil {
		return nil, err
	}
	r, err := agents.ProgressOp.Call(ctx, s.table, ops.ID(l.task, c))
	return toolOutput{Until: &r.ExpiresAt}, withStopHint(err)
}

// withStopHint replaces the hint of a stale_lease error with an instruction for the model.
func withStopHint(err error) error {
	if e := new(api.Error); errors.As(err, &e) && e.Code == "stale_lease" {
		return e.WithHint("you no longer hold the task: stop working on it, and claim another")
	}
	return err
}
