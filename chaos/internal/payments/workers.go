package payments

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/quorate/quorate/chaos/internal/caller"
	"github.com/quorate/quorate/chaos/internal/promise"
	"github.com/quorate/quorate/node/api"
)

const (
	maxLeases = 4 // of one poll
	pollWait  = time.Second
)

var payers = [2]string{"payer-0", "payer-1"}

// terms are the fields that a grant, a "go" and an accept share.
type terms struct {
	TaskID       string    `json:"task_id"`
	Key          string    `json:"idempotency_key"`
	Epoch        uint64    `json:"epoch"`
	LeaseSeconds float64   `json:"lease_seconds"`
	ExpiresAt    time.Time `json:"lease_expires_at"`
	node         string    // of a renewal: the URL that answered
}

// leased is a task in the response to a poll.
type leased struct {
	terms
	Action    string `json:"action"`
	Attempt   int    `json:"attempt"`
	EndsEarly bool   `json:"input"`
	// Subject is the attempt that a hook verifies or rolls back.
	Subject struct {
		Key   string `json:"idempotency_key"`
		Epoch uint64 `json:"epoch"`
	} `json:"context"`
}

// recordPromise records a response that has just arrived, and returns its event.
func (l *Load) recordPromise(kind promise.Kind, agent string, sent time.Time, t terms) promise.Event {
	e := promise.Event{Kind: kind, Key: t.Key, TaskID: t.TaskID, Agent: agent, Epoch: t.Epoch, Node: t.node, Sent: sent, At: time.Now()}
	e.Until = promise.PromisedEnd(sent, e.At, caller.Seconds(t.LeaseSeconds), t.ExpiresAt)
	l.history.Record(e)
	return e
}

func (l *Load) startWorkers(ctx context.Context) {
	for _, payer := range payers {
		l.workers.Go(func() { l.poll(ctx, payer, payAction) })
	}
	l.workers.Go(func() { l.poll(ctx, "auditor", verifyAction, rollbackAction) })
}

// poll leases tasks until ctx ends, and performs each in a goroutine of its own.
func (l *Load) poll(ctx context.Context, agent string, actions ...string) {
	manifest := api.Manifest{AgentID: agent}
	for _, action := range actions {
		manifest.Capabilities = append(manifest.Capabilities, api.Capability{Action: action, Target: target})
	}
	for ctx.Err() == nil {
		var response struct {
			Tasks []leased `json:"tasks"`
		}
		sent := time.Now()
		if l.Poll(ctx, l.AnyNode(), manifest, maxLeases, pollWait, &response) != nil {
			continue
		}
		for _, task := range response.Tasks {
			l.workers.Go(func() { l.perform(ctx, agent, sent, task) })
		}
	}
}

func (l *Load) perform(ctx context.Context, agent string, sent time.Time, task leased) {
	if task.Action == payAction {
		granted := l.recordPromise(promise.Grant, agent, sent, task.terms)
		h := &holder{load: l, grant: granted, until: granted.Until, lease: caller.Seconds(task.LeaseSeconds), endsEarly: task.EndsEarly}
		h.run(ctx, task.Attempt)
		return
	}
	result := l.runHook(task)
	l.Post(ctx, "/v1/tasks/"+task.TaskID+"/complete", map[string]any{"agent_id": agent, "epoch": task.Epoch, "result": result})
}

// runHook verifies or undoes a payment at the target, and returns the hook's result.
func (l *Load) runHook(task leased) json.RawMessage {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := promise.Event{Kind: promise.Rollback, Key: task.Subject.Key, Epoch: task.Subject.Epoch}
	if task.Action == verifyAction {
		e.Kind = promise.Verification
		e.NotDone = !l.paid[e.Key]
	} else {
		delete(l.paid, e.Key)
	}
	l.history.Record(e)
	return fmt.Appendf(nil, `{"happened":%v}`, l.paid[e.Key])
}

// payBefore performs a holder's effect and returns true, unless the deadline has passed. No hook can run between the
// check and the effect.
func (l *Load) payBefore(deadline time.Time, effect promise.Event) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	effect.At = time.Now()
	if !effect.At.Before(deadline) {
		return false
	}
	l.paid[effect.Key] = true
	l.history.Record(effect)
	return true
}
