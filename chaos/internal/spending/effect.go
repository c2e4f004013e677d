package spending

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/quorate/quorate/chaos/internal/promise"
	"github.com/quorate/quorate/node/api"
)

// performEffect acts on the target before or after its model calls. If a call fails, it reports one of the outcomes
// that a node may rewrite.
func (h *holder) performEffect(ctx context.Context, sent time.Time) {
	l := h.load
	until := promise.PromisedEnd(sent, time.Now(), leaseDuration, h.task.ExpiresAt)
	granted := h.event(promise.Grant)
	granted.Sent = sent
	granted.Until = until
	l.effects.Record(granted)
	acted := l.OneIn(3) && h.actBefore(until)
	outcome := api.Settlement{Verdict: api.VerdictComplete}
	if h.callModel(neededCalls/2) != answered {
		outcome = h.drawFailure(acted)
	} else if !acted && !h.actBefore(until) {
		outcome = api.Settlement{Verdict: api.VerdictFail, NotDone: true, Error: "the lease was over"}
	}
	outcome.TaskID = h.task.TaskID
	outcome.Epoch = h.task.Epoch
	reported := h.event(promise.Report)
	reported.NotDone = outcome.NotDone
	l.effects.Record(reported)
	verdict := l.Settle(ctx, agent, outcome)
	isFirst := verdict != nil && verdict.Error == nil && !verdict.Replayed
	if isFirst && outcome.Verdict != api.VerdictComplete && !outcome.NotDone {
		l.require(ruleDoubt, verdict.State == "unknown", h.round, "effect %s is %s after the report %+v", outcome.TaskID, verdict.State, outcome)
	}
}

func (h *holder) event(kind promise.Kind) promise.Event {
	return promise.Event{Kind: kind, Key: h.task.IdempotencyKey, TaskID: h.task.TaskID, Agent: agent, Epoch: h.task.Epoch}
}

func (h *holder) drawFailure(acted bool) api.Settlement {
	l := h.load
	outcome := api.Settlement{Verdict: api.VerdictFail, Error: "the model did not answer"}
	switch l.Draw(6) {
	case 0, 1:
		outcome.Verdict = api.VerdictUnknown
	case 2: // as the SDKs do after a 429
		outcome.Verdict = api.VerdictRelease
		outcome.RetryAfterSeconds = 1
	case 3:
		outcome.Unreadable = acted // otherwise the task would fail for good
		outcome.NotDone = !acted
	}
	outcome.Outage = outcome.Verdict != api.VerdictRelease && !outcome.Unreadable && l.OneIn(4)
	return outcome
}

// actBefore performs the effect and returns true, unless the deadline has passed.
func (h *holder) actBefore(deadline time.Time) bool {
	l := h.load
	l.mu.Lock()
	defer l.mu.Unlock()
	if !time.Now().Before(deadline) {
		return false
	}
	l.bought[h.task.IdempotencyKey] = true
	l.effects.Record(h.event(promise.Effect))
	return true
}

// verify reads the target for a verifier's task.
func (l *Load) verify(ctx context.Context, task api.Lease) {
	var subject struct {
		Key   string `json:"idempotency_key"`
		Epoch uint64 `json:"epoch"`
	}
	if err := json.Unmarshal(task.Context, &subject); err != nil {
		l.report(ruleDoubt, "verifier %s has no subject: %v", task.TaskID, err)
		return
	}
	l.mu.Lock()
	happened := l.bought[subject.Key]
	l.effects.Record(promise.Event{Kind: promise.Verification, Key: subject.Key, Epoch: subject.Epoch, NotDone: !happened})
	l.mu.Unlock()
	l.Settle(ctx, agent, api.Settlement{TaskID: task.TaskID, Epoch: task.Epoch, Verdict: api.VerdictComplete, Result: fmt.Appendf(nil, `{"happened":%v}`, happened)})
}
