package rules

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/streak"
	"github.com/quorate/quorate/node/internal/policy/compliance"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/policy"
)

// maxReasonBytes limits the reason for which a rule cancels a task.
const maxReasonBytes = 4 << 10

// Active reports whether any task without replicated leases needs [Rules.BeforeLease].
func (n *Rules) Active() bool {
	return n.policy != nil || n.bindings.Load() != nil || n.barred.some.Load()
}

// Governs reports whether a policy or a rule pack applies to a fleet.
func (n *Rules) Governs(fleet string) bool { return n.policy != nil || len(n.applying(fleet)) > 0 }

// decideStored evaluates the current rules for an existing task.
func (n *Rules) decideStored(t *task.Task) (policy.Intent, decision, *api.Error) {
	in, e := n.storedIntent(t)
	if e != nil {
		return in, decision{}, e
	}
	if judgedByMessage(t) && in.Input == nil && t.Steps.Continuations > 0 { // its next message is judged when it is sent
		return in, decision{}, nil
	}
	packs, e := n.PacksOf(in.Fleet)
	if e != nil {
		return in, decision{}, e
	}
	d, e := n.decideUnmasked(in, toolCallOf(t), packs)
	d.requireNamed(t.Txn.Consents())
	return in, d, e
}

// approvalsOf returns the number of approvals that an existing task has, and the number that r
// requires. A task that is not ready yet will get the approvals that it is waiting for.
func approvalsOf(t *task.Task, r policy.Ruling) (have, need int) {
	var m task.Terms
	if t.Txn != nil {
		m = t.Txn.Terms
	}
	have, need = len(t.Txn.Consents()), approvalsNeeded(t.Spec.Guarantee, int(m.Approvers), r)
	switch {
	case t.State == ledger.StateAwaitingApproval || t.State == ledger.StateSubmitted:
		have = int(m.Approvers)
	case r.Guarantee <= t.Spec.Guarantee: // otherwise an approval replaces the guarantee, which can no longer be raised
	case t.Txn != nil && t.Txn.Role != task.RoleNone: // a hook is always at_least_once
		if !r.Approve {
			need = max(need, 1)
		}
	case r.Rule != m.Rule || r.Pack != m.Pack:
		need = min(max(need, have+1), task.MaxApprovers)
	}
	return have, need
}

// BeforeLease evaluates the current rules for a task just before an agent may start it. It runs on the
// shard's leader, for every kind of task. The caller must first propose cmds, which record the decision. If
// stop is true, the task must not start: cmds end with a command that cancels or holds it, or e says why it
// must wait. If there is neither, only this agent is excluded.
//
// Tasks that are not ready yet are evaluated too, because an in-flight approval may reach the log before the
// agent's request does. A decision to allow the task is recorded only if the task is ready; otherwise every
// poll would add a record.
func (n *Rules) BeforeLease(id ledger.TaskID, agent string) (cmds []ledger.Command, stop bool, e *api.Error) {
	t, ok, e := n.localTask(id, intentPayloads)
	if e != nil {
		return n.cancelIfDamaged(id, e), true, e
	}
	ready := t.State == ledger.StateReady
	if !ok || !ready && t.State != ledger.StateAwaitingApproval && t.State != ledger.StateSubmitted {
		return nil, false, nil
	}
	self := t.Txn != nil && t.Txn.Terms.Self
	if self { // the scheduler checks the pauses and certificates for all other tasks
		if e := n.Fleets.CheckPaused(id, &t.Spec); e != nil {
			return nil, true, e
		}
		if e := n.eligibility.CheckCertificate(t.Spec.Fleet, t.Spec.Action+":"+t.Spec.Target, agent); e != nil && toolCallOf(&t) != task.ToolCallOfTask {
			return nil, true, e
		}
		t.Agent = agent
	}
	if !self && Among(n.excludedFrom(&t), agent) { // stop here, or the ledger would record a rejection on every attempt
		return nil, true, nil
	}
	in, d, e := n.decideStored(&t)
	if e != nil { // the task waits until the rules can be evaluated
		return n.cancelIfDamaged(id, e), true, e
	}
	if d.packs.Triggered > 0 {
		c := ruled(id, &in, t.RequestHash, &d.packs)
		if cmds = append(cmds, c); t.Txn == nil || t.Txn.Role == task.RoleNone {
			c.Detail = compliance.RecheckPrefix + c.Detail
		}
	}
	have, need := approvalsOf(&t, d.Ruling)
	switch {
	case d.Refuse:
		n.Streaks.Fail(streak.Key{Kind: streak.Submission, Fleet: t.Spec.Fleet, Subject: t.Spec.Action + ":" + t.Spec.Target},
			streak.Failure{Millis: n.LedgerMillis(), Task: id.String(), Cause: api.ErrorCause("rule " + d.Rule + ": " + d.Message), Final: true})
		return append(cmds, &task.Cancel{ID: id, By: spec.Truncate(compliance.RuleActor(d.Rule), spec.MaxNameBytes), Reason: spec.Truncate(d.Message, maxReasonBytes)}), true, nil
	case need > have:
		c, e := n.hold(&t, need, d.Ruling)
		if e != nil {
			return nil, true, e
		}
		return append(cmds, c), true, nil
	case !ready || len(cmds) > 0 && n.onRecord(&t):
		return nil, false, nil
	}
	return cmds, false, nil
}

// cancelIfDamaged cancels a ready task whose rules can never be evaluated, because an input is lost. It would
// otherwise return to its queue forever.
func (n *Rules) cancelIfDamaged(id ledger.TaskID, cause *api.Error) []ledger.Command {
	if cause.Code != "payload_damaged" {
		return nil
	}
	if t, ok, _ := n.localTask(id, 0); !ok || t.State != ledger.StateReady {
		return nil
	}
	return []ledger.Command{&task.Cancel{ID: id, By: "ledger", Reason: cause.Code + ": " + cause.Detail}}
}

// onRecord reports whether allowing a task again needs no audit record: its leases are not in the
// log either, and the bindings have not changed since the decision on its submission was recorded.
func (n *Rules) onRecord(t *task.Task) bool {
	b, d := n.bindings.Load(), n.LeaseTable(t.ID.Shard())
	if b == nil || d == nil || b.since > t.CreatedMillis || t.Txn != nil && t.Txn.Role != task.RoleNone {
		return false
	}
	brief, _ := d.BriefOf(t.ID)
	return !brief.Logged
}

// hold returns the command that makes a task wait for approvals.
func (n *Rules) hold(t *task.Task, approvers int, r policy.Ruling) (ledger.Command, *api.Error) {
	if d := n.LeaseTable(t.ID.Shard()); d != nil && n.FormatOf(t.ID.Shard()) >= ledger.Format3 {
		_, epoch, _ := d.Overlay(t.ID)
		return &task.Tighten{ID: t.ID, Approvers: uint32(approvers), Rule: r.Rule, Pack: r.Pack, Epoch: epoch}, nil
	}
	if t.Txn == nil || t.Txn.Role == task.RoleCheck {
		return nil, problem.UpgradeNotFinished("requiring approval for a queued task")
	}
	return &task.Hold{ID: t.ID, Approvers: uint32(approvers), Rule: r.Rule, Pack: r.Pack}, nil
}

// BeforeTransfer returns an error if the current rules do not let another agent or person take over a leased
// task. The holder keeps its lease, because it may already have had an effect.
func (n *Rules) BeforeTransfer(id ledger.TaskID) *api.Error {
	if !n.Active() && !n.Fleets.HasPauses() {
		return nil
	}
	t, ok, e := n.localTask(id, intentPayloads)
	if paused := n.Fleets.CheckPaused(id, &t.Spec); ok && paused != nil {
		return paused
	}
	if !ok || t.State.Terminal() || !n.Governs(t.Spec.Fleet) {
		return e
	}
	_, d, e := n.decideStored(&t)
	if e != nil {
		return e
	}
	have, need := approvalsOf(&t, d.Ruling)
	switch {
	case d.Refuse:
		return errRule(d.Ruling)
	case need > have && (d.Approvers > have || d.Guarantee > t.Spec.Guarantee):
		return errRule(d.Ruling).WithHint("the task needs %s now; its holder can release it, so that it waits for approval", count(need, "approval", "approvals"))
	}
	return nil
}
