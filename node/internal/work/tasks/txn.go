package tasks

import (
	"cmp"
	"container/heap"
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// govern is like [Tasks.change], but for an operator's command. It attributes state and validation errors to
// the governance layer (L7).
func (n *Tasks) govern(ctx context.Context, id ledger.TaskID, c ledger.Command) (api.Task, error) {
	t, err := n.change(ctx, id, c)
	if e := problem.FromOrNil(err); e != nil && (e.Code == "bad_state" || e.Code == "invalid_task") {
		e.Layer = 7
		return t, e
	}
	return t, err
}

// Approve records one person's approval of a task.
func (n *Tasks) Approve(ctx context.Context, id string, j api.Judgement) (api.Task, error) {
	t, err := n.judge(ctx, id, j, false)
	if e := problem.FromOrNil(err); e != nil && e.Code == ledger.SelfApproval.String() && !api.CallerOf(ctx).Proven() {
		return t, e.WithHint("ask another person to run `quorate task approve %s --by NAME`, or to approve with QUORATE_ACTOR set to their name", id)
	}
	return t, err
}

// Reject cancels a task that is awaiting approval.
func (n *Tasks) Reject(ctx context.Context, id string, j api.Judgement) (api.Task, error) {
	return n.judge(ctx, id, j, true)
}

func (n *Tasks) judge(ctx context.Context, id string, j api.Judgement, reject bool) (api.Task, error) {
	tid, err := n.TaskID(id)
	if err != nil {
		return api.Task{}, err
	}
	if e := checkActorAndReason(j.By, j.Reason); e != nil {
		return api.Task{}, e
	}
	c := &task.Decide{ID: tid, By: j.By, Reject: reject, Reason: spec.SanitizeText(j.Reason)}
	if j.Digest != "" {
		b, err := hex.DecodeString(strings.TrimPrefix(j.Digest, "sha256:"))
		if err != nil || len(b) != len(c.Digest) {
			return api.Task{}, problem.BadDigest.Errorf("request_digest %.80q is not 64 hexadecimal digits", j.Digest)
		}
		if copy(c.Digest[:], b); c.Digest == ([32]byte{}) { // the ledger would read a zero digest as "not given"
			return api.Task{}, problem.Refused(ledger.Outcome{Code: ledger.DigestMismatch}, tid)
		}
	}
	if !reject {
		t, err := n.Task(ctx, id, 0)
		if err == nil {
			err = n.mayApprove(ctx, tid, &t, j.By)
		}
		if err == nil {
			err = n.refuseUnusedToolRequest(ctx, tid, &t)
		}
		if err != nil {
			return api.Task{}, err
		}
		if t.State == ledger.StateReady.String() && n.eligibility.AutonomyOf(t.FleetID) != "" {
			return n.consent(ctx, c)
		}
	}
	return n.govern(ctx, tid, c)
}

// consent approves a ready task, so that an agent of any trust tier may receive it.
func (n *Tasks) consent(ctx context.Context, c *task.Decide) (api.Task, error) {
	agent := false
	n.Control.View(func(x *control.Control) { _, agent = x.Agent(c.By) })
	if agent {
		return api.Task{}, problem.AgentApproves(c.ID, c.By)
	}
	return n.govern(ctx, c.ID, &task.Consent{ID: c.ID, By: c.By, Digest: c.Digest, Reason: c.Reason})
}

// Size limits of the free text in decisions.
const (
	MaxReasonBytes   = 4 << 10
	MaxEvidenceBytes = 16 << 10
)

func checkActorAndReason(by, reason string) *api.Error {
	switch {
	case by == "" || len(by) > spec.MaxNameBytes:
		return problem.ByMissing.Errorf("the name of the person deciding is required and must not exceed %d bytes", spec.MaxNameBytes)
	case len(reason) > MaxReasonBytes:
		return problem.PayloadTooLarge("the reason", len(reason), MaxReasonBytes)
	}
	return spec.CheckBy(by)
}

// Resolve records the outcome of a task that is in doubt or whose rollback failed.
func (n *Tasks) Resolve(ctx context.Context, id string, r api.Resolution) (api.Task, error) {
	tid, err := n.TaskID(id)
	if err != nil {
		return api.Task{}, err
	}
	if e := checkActorAndReason(r.By, ""); e != nil {
		return api.Task{}, e
	}
	as, err := task.ParseResolution(strings.ReplaceAll(r.As, "_", "-"))
	switch {
	case err != nil:
		return api.Task{}, problem.BadResolution.Errorf("invalid resolution %.40q: use completed, not-done or rolled-back", r.As)
	case r.Evidence == "":
		return api.Task{}, problem.EvidenceMissing.Errorf("a resolution requires evidence")
	case len(r.Evidence) > MaxEvidenceBytes:
		return api.Task{}, problem.PayloadTooLarge("the evidence", len(r.Evidence), MaxEvidenceBytes)
	}
	if e := n.CheckJSON("result", r.Result); e != nil {
		return api.Task{}, e
	}
	c := task.Resolve{ID: tid, By: r.By, As: as, Evidence: spec.SanitizeText(r.Evidence), Result: r.Result}
	t, err := n.readTask(ctx, tid)
	switch {
	case err != nil:
		return api.Task{}, err
	case r.Epoch != 0 && r.Epoch != t.Epoch:
		return api.Task{}, problem.Stale(tid, r.Epoch).WithHint("the task is at epoch %d: check whether that attempt had the effect, then resolve it again", t.Epoch)
	case as == task.ResolveCompleted && (t.State == ledger.StateUnknown.String() || t.RollbackFailed):
		if err := n.mayAccept(ctx, tid, &t, &r); err != nil {
			return api.Task{}, err
		}
	}
	if n.FormatOf(spec.ControlShard) < ledger.Format3 {
		return n.govern(ctx, tid, &c)
	}
	return n.govern(ctx, tid, &task.ResolveAttempt{Resolve: c, Epoch: t.Epoch})
}

// Rollback requests that a task's effect be undone.
func (n *Tasks) Rollback(ctx context.Context, id, reason string) (api.Task, error) {
	by := api.CallerOf(ctx).Name
	tid, err := n.TaskID(id)
	if err != nil {
		return api.Task{}, err
	}
	if e := checkActorAndReason(by, reason); e != nil {
		return api.Task{}, e
	}
	return n.govern(ctx, tid, &task.Rollback{ID: tid, By: by, Reason: spec.SanitizeText(reason)})
}

// Save stores a checkpoint or snapshot of a leased task.
func (n *Tasks) Save(ctx context.Context, id string, s api.SaveRequest, snapshot bool) (api.Task, error) {
	tid, err := n.ValidateClaim(id, s.AgentID, s.Epoch)
	if err != nil {
		return api.Task{}, err
	}
	limit, what := task.MaxCheckpointBytes, "checkpoint"
	if snapshot {
		limit, what = task.MaxSnapshotBytes, "snapshot"
	}
	switch {
	case len(s.State) == 0:
		return api.Task{}, problem.StateMissing.Errorf("a %s requires a state", what)
	case len(s.State) > limit:
		return api.Task{}, problem.PayloadTooLarge("the "+what, len(s.State), limit).
			WithHint("store it elsewhere and save a reference")
	}
	if f := text.JSON(s.State); f != nil {
		return api.Task{}, problem.StateNotJSON.Errorf("invalid %s: %v", what, f)
	}
	n.tracker.Seen(s.AgentID)
	return n.change(ctx, tid, &task.Attach{ID: tid, Agent: s.AgentID, Epoch: s.Epoch, Snapshot: snapshot, Version: s.Version, State: s.State, Node: n.ID.NodeID})
}

// RollbackSession undoes the steps of a session in reverse order. It returns the saga task, which
// either reaches rolled_back or fails at a step.
func (n *Tasks) RollbackSession(ctx context.Context, session string, r api.SessionRollback) (api.Task, error) {
	r.FleetID = cmp.Or(r.FleetID, api.DefaultFleet)
	if e := checkActorAndReason(r.By, r.Reason); e != nil {
		return api.Task{}, e
	}
	if e := spec.CheckNames("session_id or fleet_id", session, r.FleetID); e != nil {
		return api.Task{}, e
	}
	steps, fixed, err := n.steps(ctx, r.FleetID, session)
	switch {
	case err != nil:
		return api.Task{}, err
	case len(fixed) > 0 && !r.SkipIrreversible:
		return api.Task{}, problem.Irreversible.Errorf("session %s has %d completed steps without a rollback: %s", session, len(fixed), strings.Join(fixed[:min(len(fixed), 5)], ", ")).
			WithHint("to roll back only the other steps, pass --skip-irreversible, or skip_irreversible in the API")
	case len(steps) == 0:
		return api.Task{}, problem.NothingToRollBack.Errorf("session %s of fleet %s has nothing to roll back", session, r.FleetID)
	}
	shard := n.HomeShard(r.FleetID, "session\x00"+session)
	steps, part := newestSteps(steps)
	c := &task.Saga{ID: ledger.NewTaskID(shard, n.LedgerMillis(), n.Random()), Fleet: r.FleetID, Session: session, Steps: steps, By: r.By, Reason: part + spec.SanitizeText(r.Reason)}
	return n.govern(ctx, c.ID, c)
}

// steps returns the tasks of a session that a rollback must handle, in undo order. Tasks that finished
// without completing are included only if an attempt may have had an effect. The result fixed lists the
// completed tasks that are irreversible.
func (n *Tasks) steps(ctx context.Context, fleet, session string) (steps []ledger.TaskID, fixed []string, err error) {
	var all, found []api.Task
	f := api.TaskFilter{FleetID: fleet, SessionID: session, Limit: api.MaxPage,
		States: []string{"submitted", "awaiting_approval", "ready", "assigned", "running", "unknown", "rolling_back", "completed", "failed", "timed_out", "cancelled", "rolled_back"}}
	for {
		p, err := n.Tasks(ctx, f)
		if err != nil {
			return nil, nil, err
		}
		all = append(all, p.Tasks...)
		for _, t := range p.Tasks {
			switch {
			case t.Role != "", t.State == "rolled_back":
				continue
			case t.State != "failed" && t.State != "timed_out" && t.State != "cancelled" || t.RollbackFailed:
			case t.Epoch == 0 || !undoable(&t) || api.ExactlyOnce(t.Guarantee): // same rule as in the ledger
				continue
			}
			found = append(found, t)
		}
		if f.Cursor = p.NextCursor; f.Cursor == "" {
			break
		}
	}
	undos, err := n.undosOf(ctx, all)
	if err != nil {
		return nil, nil, err
	}
	for _, t := range undoOrder(found) {
		if t.State == "completed" && !undoable(t) {
			if !undos.covers(t.TaskID) {
				fixed = append(fixed, t.TaskID)
			}
			continue
		}
		id, err := ledger.ParseTaskID(t.TaskID)
		if err != nil {
			return nil, nil, problem.Internal(fmt.Errorf("listed task: %w", err))
		}
		steps = append(steps, id)
	}
	return steps, fixed, nil
}

// undoable reports whether a task declares a rollback or has undo steps.
func undoable(t *api.Task) bool {
	return t.Undos > 0 || spec.NamesTask(t.Rollback)
}

// newestSteps truncates steps to the maximum that one saga can hold. If it drops any, the result part is a
// note to put before the saga's description. A further rollback undoes the dropped steps.
func newestSteps(steps []ledger.TaskID) (_ []ledger.TaskID, part string) {
	if len(steps) <= task.MaxSteps {
		return steps, ""
	}
	return steps[:task.MaxSteps], fmt.Sprintf("too_many_steps: undoing only the newest %d of %d steps; repeat the rollback for the rest. ", task.MaxSteps, len(steps))
}

// undoOrder sorts steps for rollback. Dependents come before their dependencies, regardless of clock skew
// between leaders. Among independent steps, unfinished ones come first, then those that finished last, then
// those with the newest ID. Dependencies are acyclic.
func undoOrder(steps []api.Task) []*api.Task {
	byID, waiting := make(map[string]*api.Task, len(steps)), map[string]int{} // waiting counts the dependents not yet ordered
	for i := range steps {
		byID[steps[i].TaskID] = &steps[i]
	}
	for i := range steps {
		for _, on := range steps[i].After {
			waiting[on]++
		}
	}
	ended := func(t *api.Task) int64 {
		if t.CompletedAt == nil {
			return 1 << 62
		}
		return t.CompletedAt.UnixMilli()
	}
	q := &undoQueue{less: func(a, b *api.Task) bool {
		return cmp.Or(cmp.Compare(ended(b), ended(a)), b.CreatedAt.Compare(a.CreatedAt), strings.Compare(b.TaskID, a.TaskID)) < 0
	}}
	for i := range steps {
		if waiting[steps[i].TaskID] == 0 {
			heap.Push(q, &steps[i])
		}
	}
	out := make([]*api.Task, 0, len(steps))
	for q.Len() > 0 {
		t := heap.Pop(q).(*api.Task)
		out = append(out, t)
		for _, on := range t.After {
			if waiting[on]--; waiting[on] == 0 && byID[on] != nil {
				heap.Push(q, byID[on])
			}
		}
	}
	return out
}

// undoQueue is a heap of the steps whose dependents have all been ordered.
type undoQueue struct {
	steps []*api.Task
	less  func(a, b *api.Task) bool
}

func (q *undoQueue) Len() int           { return len(q.steps) }
func (q *undoQueue) Less(i, j int) bool { return q.less(q.steps[i], q.steps[j]) }
func (q *undoQueue) Swap(i, j int)      { q.steps[i], q.steps[j] = q.steps[j], q.steps[i] }
func (q *undoQueue) Push(x any)         { q.steps = append(q.steps, x.(*api.Task)) }
func (q *undoQueue) Pop() any {
	t := q.steps[len(q.steps)-1]
	q.steps = q.steps[:len(q.steps)-1]
	return t
}

func renderCheckpoint(s *task.Saved) *api.Checkpoint {
	if s.Version == 0 {
		return nil
	}
	return &api.Checkpoint{Version: s.Version, State: text.Within(s.State), AgentID: s.Agent, Epoch: s.Epoch, SavedAt: spec.TimePtr(s.Millis)}
}

// renderTxn adds the request digest to a task's API form. If the task has transactional options (terms), it
// adds those fields too.
func renderTxn(out *api.Task, t *task.Task) {
	out.RequestDigest, out.Erased = hex.EncodeToString(t.RequestHash[:]), t.Erased
	out.SessionGap = t.SessionGap
	out.Pruned, out.DeadLetter = t.Pruned, t.DeadLetter()
	out.RetriedAt = spec.TimePtr(t.Steps.RetriedMillis)
	renderSteps(out, &t.Steps)
	x := t.Txn
	if x == nil {
		return
	}
	name := func(id ledger.TaskID) string {
		if id.IsZero() {
			return ""
		}
		return id.String()
	}
	if x.Terms.Salt != ([16]byte{}) {
		out.DigestSalt = hex.EncodeToString(x.Terms.Salt[:])
	}
	if t.Erased && task.IsShortRequest(t.RequestHash) {
		out.RequestDigest = ""
	}
	out.CancelRequested, out.AwaitsLink = x.Cancel && t.State == ledger.StateUnknown, x.Inquiry.Delegated
	out.Unstarted = t.OnlyDoubted && t.State != ledger.StateCompleted
	out.AttemptTimeoutSeconds = float64(x.Terms.AttemptMillis) / 1000
	out.Limit, out.WaitsForLimit = spec.RenderLimit(x.Terms.Limit), x.Slot.State == task.SlotWaiting
	out.Gate, out.CheckTaskID = x.Terms.Gate, name(x.Check)
	out.ApproversNeeded, out.Rule, out.RulePack = int(x.Terms.Approvers), x.Terms.Rule, x.Terms.Pack
	for _, a := range x.Consents() {
		out.ApprovedBy = append(out.ApprovedBy, api.Consent{By: a.By, At: spec.TimeOf(a.Millis)})
	}
	for _, id := range x.Waits {
		out.WaitsFor = append(out.WaitsFor, id.String())
	}
	out.ToolCall = x.Terms.ToolCall != task.NoToolCall
	for _, id := range x.ToolRequests {
		out.ToolRequests = append(out.ToolRequests, id.String())
	}
	for _, id := range x.Steps {
		out.Steps = append(out.Steps, id.String())
	}
	if x.Terms.SkipDependents {
		out.OnDependencyFailure = "skip"
	}
	out.Role, out.AboutTaskID, out.VerifyTaskID, out.RollbackTaskID = x.Role.String(), name(x.Of), name(x.Verify), name(x.Rollback)
	if out.SagaTaskID, out.RollbackFailed = name(x.Saga), x.Stuck; x.Role == task.RoleSaga {
		out.StepsDone = int(x.Next)
	}
	if len(out.Compliance) == 0 && x.Terms.Classification != "" { // the fleet's default
		out.Compliance, _ = json.Marshal(api.Compliance{Classification: x.Terms.Classification})
	}
	for i := range x.Handoffs {
		out.Handoffs = append(out.Handoffs, spec.RenderHandoff(spec.BriefOf(t), &x.Handoffs[i], false))
	}
	out.SelfLeased, out.InstanceID, out.Checkpoint = x.Terms.Self, x.Instance, renderCheckpoint(&x.Saved)
	if out.Snapshot = x.Snapshot; out.Snapshot == nil {
		out.Snapshot = x.Terms.Snapshot
	}
}
