package tasks

import (
	"cmp"
	"encoding/json"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/ledger/shard"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// l5Stolen is the Coordination Protocol state of an assigned task that its agent stole from another agent.
const l5Stolen = "STOLEN"

// renderTask converts a task to its API form, overlaying the in-memory lease on the replicated
// state.
func (n *Tasks) renderTask(t *task.Task) api.Task {
	out := api.Task{TaskID: t.ID.String(), TaskSpec: spec.RenderSpec(&t.Spec), Epoch: t.Epoch, Attempts: int(t.Attempts),
		AgentID: t.Agent, Result: t.Result, LastError: t.Error, ReadyAt: spec.TimePtr(t.ReadyMillis), CreatedAt: spec.TimeOf(t.CreatedMillis),
		UpdatedAt: spec.TimeOf(t.UpdatedMillis), CompletedAt: spec.TimePtr(t.CompletedMillis)}
	if t.State == ledger.StateSubmitted { // a requested delay or a retry backoff
		out.NotBefore = spec.TimePtr(t.NotBeforeMillis)
	}
	state := t.State
	out.CauseCode = t.Cause
	out.SubmittedBy, out.Provenance = t.Spec.SubmittedBy, renderProvenance(t)
	out.Verdict = renderVerdict(t.Verdict)
	out.InBackoff, out.ExplicitRetries = t.InBackoff, t.Spec.Retry.Explicit
	renderTxn(&out, t)
	if d := n.LeaseTable(t.ID.Shard()); d != nil && state == ledger.StateRunning {
		if l, _, ok := d.Overlay(t.ID); ok {
			out.StolenFrom = l.From()
			out.LeaseExpires, out.Progress, out.Attempts = spec.TimePtr(l.Expires), l.Progress, int(t.Attempts)+1
			out.AwaitsLink = l.Delegated()
			out.AssignedAt, out.StartedAt = leaseTime(l.Assigned, d.Offset()), leaseTime(l.Started, d.Offset())
		}
	} else if d != nil && !state.Terminal() {
		if l, epoch, ok := d.Overlay(t.ID); ok {
			state = ledger.StateAssigned
			if l.Started != 0 {
				state = ledger.StateRunning
			}
			out.StolenFrom = l.From()
			out.AgentID, out.Epoch, out.Attempts = l.Agent, epoch, int(t.Attempts)+1
			out.LeaseExpires, out.Progress = spec.TimePtr(l.Expires), l.Progress
			out.AwaitsLink = l.Delegated()
			out.AssignedAt, out.StartedAt = leaseTime(l.Assigned, d.Offset()), leaseTime(l.Started, d.Offset())
		} else if x, ok := d.DeferralOf(t.ID); ok {
			state = renderDeferral(&out, &x)
		}
	}
	if out.AwaitsLink {
		out.LeaseExpires = nil
	}
	for _, b := range []*json.RawMessage{&out.Input, &out.Context, &out.Result, &out.Verify, &out.Rollback, &out.Snapshot, &out.Progress} {
		*b = text.Within(*b)
	}
	if n.Cfg.Sampler != nil && (state == ledger.StateAssigned || state == ledger.StateRunning) {
		out.AttemptTraceparent = n.Cfg.Sampler.Span(t.ID, out.Epoch, out.Traceparent)
	}
	out.State, out.L5, out.L7 = state.String(), state.L5(), state.L7()
	if out.StolenFrom != "" && state == ledger.StateAssigned {
		out.L5 = l5Stolen
	}
	return out
}

// renderDeferral shows a release that is not in the log as if it were, and returns the task's state.
func renderDeferral(out *api.Task, x *lease.Deferral) ledger.State {
	out.AgentID = x.Agent
	out.Epoch = x.Epoch
	out.Result = x.Result
	out.LastError = cmp.Or(x.Error, out.LastError) // a new leader does not know the error
	if x.Error != "" {
		out.CauseCode = cause.Reported.String()
	}
	if x.UntilMillis == 0 {
		return ledger.StateReady
	}
	out.NotBefore = spec.TimePtr(x.UntilMillis)
	return ledger.StateSubmitted
}

func renderSteps(out *api.Task, s *task.StepSummary) {
	out.StepCount, out.Suspended, out.CreatedByStep = int(s.Count), s.Need > 0, s.Owned
	out.RunKey = s.Run.Key
	out.Revision = int(s.Revision)
	out.Dismissed = s.Dismissed
	out.UnreadSignals, out.MismatchedSteps = int(s.Unread), int(s.Mismatched)
	out.Continuations, out.ContinuedAt = int(s.Continuations), spec.TimePtr(s.ContinuedMillis)
	out.Undos, out.UndoCause = int(s.Undos), s.UndoCause.String()
	out.SkippedUndos = int(s.SkippedUndos())
	for _, id := range s.Callers() {
		out.Callers = append(out.Callers, id.String())
	}
	if s.Versions != "" {
		out.Versions = strings.Split(s.Versions, "\n")
	}
	if !s.ForkedFrom.IsZero() {
		out.ForkedFrom = s.ForkedFrom.String()
	}
}

// renderMatch converts a task from [task.Tasks.Peek] to its API form if it matches f. It loads the payloads only
// then, and into a copy of the task, so that a listing holds no more payloads than fit in its page.
func (n *Tasks) renderMatch(m *route.TaskMachine, t task.Task, f *api.TaskFilter, want task.Payloads) (api.Task, bool, error) {
	out := n.renderTask(&t)
	if ok := Matches(f, &out); !ok || t.Loaded() {
		return out, ok, nil
	}
	if found, err := m.Load(&t, want); route.IsPayloadDamaged(err) {
		t.Error = "payload_damaged: " + problem.From(err).Detail
	} else if err != nil {
		return api.Task{}, false, problem.Internal(err)
	} else if !found {
		return api.Task{}, false, nil
	}
	out = n.renderTask(&t)
	return out, Matches(f, &out), nil
}

// leaseTime converts a lease table time to ledger time. It returns nil for 0.
func leaseTime(millis, offset int64) *time.Time {
	if millis == 0 {
		return nil
	}
	return spec.TimePtr(millis + offset)
}

// RenderLease returns the task as it is sent to its holder.
func RenderLease(t *task.Task, g lease.Grant) api.Lease {
	l := api.Lease{TaskID: t.ID.String(), Epoch: g.Epoch, FleetID: t.Spec.Fleet, Action: t.Spec.Action, Target: t.Spec.Target,
		Description: t.Spec.Description, Input: text.Within(t.Spec.Input), Context: text.Within(t.Spec.Context), Priority: t.Spec.Priority.String(),
		Guarantee: t.Spec.Guarantee.String(), Attempt: int(g.Attempt), LeaseSeconds: float64(g.LeaseMillis) / 1000,
		IdempotencyKey: shard.PlainKey(t.Spec.Key), Deadline: spec.TimePtr(t.Spec.DeadlineMillis), SessionID: t.Spec.Session, Affinity: t.Spec.Affinity}
	l.Customer = t.Spec.Customer()
	l.Traceparent, l.Tracestate, l.Context = spec.TraceOf(l.Context)
	if t.Txn != nil {
		l.Checkpoint, l.Handoff = renderCheckpoint(&t.Txn.Saved), handoffContext(t)
		l.Pitfalls, l.AttemptTimeoutSeconds = gatePitfalls(t), float64(t.Txn.Terms.AttemptMillis)/1000
	}
	if g.Logged && t.Txn != nil {
		l.ExpiresAt = spec.TimeOf(t.Txn.Leased + g.LeaseMillis)
	}
	if l.IdempotencyKey == "" {
		l.IdempotencyKey = l.TaskID // default to the task ID, so that the target system can deduplicate
	}
	if !t.Spec.Parent.IsZero() {
		l.ParentTaskID = t.Spec.Parent.String()
	}
	return l
}

// handoffContext returns the handoff context of the latest offer that was not withdrawn, whether or not it
// was accepted. It returns nil if there is none.
func handoffContext(t *task.Task) (out *api.Told) {
	var earlier []string
	for i := range t.Txn.Handoffs {
		h := &t.Txn.Handoffs[i]
		if h.Pack == nil {
			continue
		}
		if out != nil {
			earlier = append(earlier, out.HandoffID)
		}
		out = &api.Told{HandoffID: task.HandoffID(t.ID, h.Number), WrittenBy: h.From, WrittenAt: spec.TimePtr(h.OfferedMillis), Context: text.Within(h.Pack)}
	}
	if out != nil {
		out.Earlier = earlier
	}
	return out
}
