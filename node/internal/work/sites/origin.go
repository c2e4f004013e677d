package sites

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// sentMark is the checkpoint of an effect that may have a copy. It is saved after the carrier and before the copy. An
// effect without it was not copied, and one that has it but no carrier may have been lost by the receiver.
type sentMark struct {
	Sent bool `json:"sent"`
	// Doubted is the epoch of the copy's attempt that has made the effect unknown. Its resolution applies to no other.
	Doubted uint64 `json:"doubted,omitempty"`
}

func markOf(t *api.Task) (m sentMark) {
	if t.Checkpoint != nil {
		_ = json.Unmarshal(t.Checkpoint.State, &m) // another agent's checkpoint says nothing
	}
	return m
}

func (e *end) saveMark(ctx context.Context, t *api.Task, doubted uint64) (api.Task, error) {
	state, _ := json.Marshal(sentMark{Sent: true, Doubted: doubted}) // cannot fail
	return e.tasks.Save(ctx, t.TaskID, api.SaveRequest{AgentID: e.agent, Epoch: t.Epoch, State: state}, false)
}

// read returns a task that the link may hold.
func (e *end) read(ctx context.Context, id string) (*api.Task, error) {
	t, err := e.tasks.Task(ctx, id, 0)
	if err == nil && !e.fleets.Serves(e.fleet, t.FleetID) {
		err = problem.NoTask(id)
	}
	return &t, err
}

func isUnknown(t *api.Task) bool { return t.State == ledger.StateUnknown.String() }

// runs reports whether the link has a task's lease.
func (e *end) runs(t *api.Task) bool {
	return t.AgentID == e.agent && (t.State == ledger.StateAssigned.String() || t.State == ledger.StateRunning.String())
}

// awaits reports whether a task is unknown until the link reports. A cancellation can precede the lease's delegation.
func (e *end) awaits(t *api.Task) bool {
	return t.AgentID == e.agent && isUnknown(t) && (t.AwaitsLink || cancelledUnsent(t))
}

// cancelledUnsent reports whether a cancellation stopped an effect before it was marked as sent. A missing mark proves
// nothing if the effect was unknown before its cancellation, because a restore may have lost the mark.
func cancelledUnsent(t *api.Task) bool {
	return t.CancelRequested && cause.CancelledWhileRunning.Matches(t.CauseCode, t.LastError) && t.Checkpoint == nil
}

// fetch describes tasks, with as many copies as fit in a response.
func (e *end) fetch(ctx context.Context, ids []string) []api.LinkResult {
	read := e.readAll(ctx, ids)
	results := forEach(ids, func(id *string) api.LinkResult {
		t, err := read(*id)
		if err == nil && e.runs(t) && !t.AwaitsLink { // the node that leased it has failed
			err = e.delegate(ctx, []api.Held{{TaskID: t.TaskID, Epoch: t.Epoch}}, nil)
			if err == nil { // the lease may have expired first
				t, err = e.read(ctx, *id)
			}
		}
		if err == nil && t.FleetID != e.fleet && t.AgentID != e.agent { // a pool sees only its own tasks
			err = problem.NoTask(*id)
		}
		if err != nil {
			return failure(err)
		}
		described := e.describe(t)
		if described.Copy != nil {
			described.Copy.Task.CreatorTaskID, err = e.sourceOf(ctx, t, described.Key)
		}
		if err == nil && described.Copy != nil {
			err = e.describeKey(ctx, t, described.Copy)
		}
		if err == nil && described.Copy != nil {
			described.Copy.Verifies, err = e.effectInDoubt(ctx, t)
		}
		if err != nil {
			return failure(err)
		}
		return api.LinkResult{Task: described}
	})
	e.fitCopies(results)
	return results
}

func holdOf(t *api.Task) api.LinkHold {
	return api.LinkHold{TaskID: t.TaskID, Epoch: t.Epoch, Unknown: isUnknown(t), CancelRequested: t.CancelRequested}
}

func (e *end) describe(t *api.Task) *api.LinkTask {
	out := &api.LinkTask{LinkHold: holdOf(t), Effect: api.ExactlyOnce(t.Guarantee), Doubted: markOf(t).Doubted}
	switch {
	case e.awaits(t):
		out.Sent = !cancelledUnsent(t)
	case e.runs(t):
		out.Sent = out.Effect && t.Checkpoint != nil && t.Checkpoint.Epoch == t.Epoch
	default:
		out.State = t.State
		return out
	}
	out.ReadyMillis = cmp.Or(t.ReadyAt, &t.CreatedAt).UnixMilli()
	out.Keyed = t.RunKey != ""
	out.About = t.AboutTaskID
	out.Copy = e.copyOf(t)
	out.Key, out.Priority = out.Copy.Task.IdempotencyKey, out.Copy.Task.Priority
	return out
}

// copyKey returns the idempotency key of a task's first copy.
func copyKey(t *api.Task) string { return cmp.Or(t.IdempotencyKey, t.TaskID) }

// sourceOf returns the CreatorTaskID of a task's copy with the given key, which tells the receiver when to erase it. For
// the first copy of a topmost task, it is that task's ID. For others, it is TOPMOST/KEY, where the optional KEY names the
// copy that this one repeats, verifies or rolls back.
func (e *end) sourceOf(ctx context.Context, t *api.Task, key string) (string, error) {
	topmost, err := tasks.Topmost(ctx, e.tasks, t)
	if err != nil {
		return "", err
	}
	switch {
	case key != copyKey(t):
		return topmost + "/" + copyKey(t), nil
	case t.AboutTaskID != "":
		about, err := e.read(ctx, t.AboutTaskID)
		if err != nil && !isMissing(err) {
			return "", err
		}
		if err == nil && covers(e.Outbound, about.Action, about.Target) {
			return topmost + "/" + copyKey(about), nil
		}
	case topmost == t.TaskID:
		return topmost, nil
	}
	return topmost + "/", nil
}

// copyOf returns the copy of a held task. Approvals, gates, limits and the rollback stay with the original. Options
// with their default values are omitted, so that the receiver's declarations apply.
func (e *end) copyOf(t *api.Task) *api.CopySpec {
	c := api.TaskSpec{Action: t.Action, Target: t.Target, Description: t.Description, Input: t.Input, Context: t.Context,
		IdempotencyKey: copyKey(t), Deadline: t.Deadline, AttemptTimeoutSeconds: t.AttemptTimeoutSeconds,
		Customer: t.Customer, SessionID: t.SessionID, Traceparent: cmp.Or(t.AttemptTraceparent, t.Traceparent), Tracestate: t.Tracestate, Verify: e.crossingVerifier(t)}
	if t.Priority != task.PriorityNormal.String() {
		c.Priority = t.Priority
	}
	if t.Guarantee != ledger.AtLeastOnce.String() {
		c.Guarantee = t.Guarantee
	}
	if t.LeaseSeconds != e.defaultLeaseSeconds() {
		c.LeaseSeconds = t.LeaseSeconds
	}
	if t.ExplicitRetries || !isDefaultPolicy(t.RetryPolicy) {
		c.RetryPolicy = t.RetryPolicy
	}
	if t.Affinity != "" && !strings.HasPrefix(t.Affinity, api.AgentAffinity) {
		c.Affinity, c.AffinityWaitSeconds = t.Affinity, t.AffinityWaitSeconds
	}
	if len(t.Gate) > 0 && t.Attempts > 1 && !api.ExactlyOnce(t.Guarantee) { // the gate has refused the result of the earlier copy
		suffix := fmt.Sprintf("~%d", t.Epoch)
		c.IdempotencyKey = spec.Truncate(c.IdempotencyKey, spec.MaxKeyBytes-len(suffix)) + suffix
	}
	classes := tasks.DataClassesOf(t)
	c.Compliance = complianceOf(t, classes.Own)
	out := &api.CopySpec{Task: c, Retried: t.RetriedAt != nil}
	if CanFollow(t) && e.hasFormat7() {
		out.Original = t.TaskID
	}
	out.Classes = slices.DeleteFunc(classes.Sensitive(), func(class string) bool { return class == classes.Own })
	out.Approved = api.ExactlyOnce(t.Guarantee) || len(t.ApprovedBy) > 0 || e.eligibility.Approves(t.FleetID, t.Action+":"+t.Target)
	if t.Deadline != nil {
		out.SecondsLeft = t.Deadline.Sub(spec.TimeOf(e.r.LedgerMillis())).Seconds()
	}
	return out
}

// defaultLeaseSeconds returns the lease of a task that sets none.
func (e *end) defaultLeaseSeconds() float64 {
	plain, _ := e.r.ParseSpec(&api.TaskSpec{Action: "any", Target: "any"}, e.r.LedgerMillis()) // it is valid
	return float64(plain.LeaseMillis) / 1000
}

func isDefaultPolicy(p *api.RetryPolicy) bool {
	plain := spec.RenderSpec(&task.Spec{Retry: task.DefaultRetryPolicy()}).RetryPolicy
	own := *p
	own.MaxRetries = plain.MaxRetries
	return own == *plain && *p.MaxRetries == *plain.MaxRetries
}

// complianceOf returns a task's regulations with its current data class, or nil if it has neither.
func complianceOf(t *api.Task, class string) json.RawMessage {
	var c api.Compliance
	_ = json.Unmarshal(t.Compliance, &c) // it was validated, or is empty
	c.Classification = cmp.Or(class, c.Classification)
	if c.Classification == "" && len(c.Regulations) == 0 {
		return nil
	}
	encoded, _ := json.Marshal(c) // cannot fail
	return encoded
}

// crossingVerifier returns a task's verifier if the receiver runs it, so that the receiver can ask it while it is offline.
func (e *end) crossingVerifier(t *api.Task) json.RawMessage {
	var h api.Hook
	if json.Unmarshal(t.Verify, &h) != nil || h.Action == "" || !covers(withVerifiers(e.Outbound), h.Action, cmp.Or(h.Target, t.Target)) {
		return nil
	}
	h.Person = ""                 // that person resolves the original
	encoded, _ := json.Marshal(h) // it was decoded from JSON
	return encoded
}

// mark records that an effect is about to be copied. It fails unless the effect was still running afterwards.
func (e *end) mark(ctx context.Context, h *api.Held) error {
	check := func(t *api.Task, err error) error {
		if err == nil && (!e.runs(t) || t.Epoch != h.Epoch) {
			id, _ := ledger.ParseTaskID(t.TaskID) // a node has rendered it
			return problem.Stale(id, h.Epoch)
		}
		return err
	}
	before, err := e.read(ctx, h.TaskID)
	if err := check(before, err); err != nil {
		return err
	}
	after, err := e.saveMark(ctx, before, markOf(before).Doubted)
	return check(&after, err)
}
