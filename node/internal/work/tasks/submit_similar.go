package tasks

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/spec"
)

// Tasks in a batch usually differ only in input and idempotency key. Only the first task is validated,
// checked against the rules and encoded. The following tasks copy their other fields from the first.

// taskTemplate is an accepted plain task that serves as a template for the following tasks in the batch.
type taskTemplate struct {
	spec    *api.TaskSpec // nil if there is no template
	fleet   string
	stencil *task.Stencil
}

// alike reports whether two tasks are plain and differ only in input and idempotency key. Tasks that got their retry
// policy from one declaration share the pointer.
func alike(a, b *api.TaskSpec) bool {
	return a.Action == b.Action && a.Target == b.Target && a.FleetID == b.FleetID && a.Description == b.Description && a.Priority == b.Priority &&
		a.Guarantee == b.Guarantee && a.LeaseSeconds == b.LeaseSeconds && a.Reversible == b.Reversible && a.SessionID == b.SessionID && a.Traceparent == b.Traceparent &&
		a.Tracestate == b.Tracestate && a.CreatorTaskID == b.CreatorTaskID && a.Customer == b.Customer && a.RetryPolicy == b.RetryPolicy && plainTask(a) && plainTask(b)
}

func plainTask(s *api.TaskSpec) bool {
	return s.Deadline == nil && s.NotBefore == nil && s.Limit == nil && s.ParentTaskID == "" && s.OnDependencyFailure == "" && s.AttemptTimeoutSeconds == 0 &&
		!spec.HasAffinity(s) && len(s.After)+len(s.Context)+len(s.Rollback)+len(s.Verify)+len(s.Approval)+len(s.Compliance)+len(s.Snapshot)+len(s.Gate) == 0
}

// newTemplate returns a template for specs[0], which was accepted as the command c. It returns an empty
// template if the next task differs. It also does so if any rule applies, because rules can read the input.
func (n *Tasks) newTemplate(specs []api.TaskSpec, c *task.Submit) (m taskTemplate) {
	if len(specs) < 2 || n.Cfg.HasPolicy || !alike(&specs[0], &specs[1]) || n.rules.Governs(c.Spec.Fleet) {
		return m
	}
	return taskTemplate{spec: &specs[0], fleet: c.Spec.Fleet, stencil: task.NewStencil(c)}
}

// fromTemplate builds the command for the i-th task of a batch if it matches the template. It returns nil if the task
// differs, is large or is invalid; the caller then runs the full validation.
func (n *Tasks) fromTemplate(batch *batchEncoder, s *api.TaskSpec, i int) ledger.Command {
	m, shard := &batch.template, batch.keyless
	if m.spec == nil || len(s.Input) >= task.CompressedPayloadBytes || !alike(m.spec, s) || len(s.IdempotencyKey) > spec.MaxKeyBytes || text.Name(s.IdempotencyKey) != nil || n.CheckJSON("input", s.Input) != nil {
		return nil
	}
	if s.IdempotencyKey != "" {
		shard = batch.owners.Of(m.fleet, s.IdempotencyKey)
	}
	sealed := &batch.seals[0]
	batch.seals = batch.seals[1:]
	*sealed, batch.buf = m.stencil.Seal(batch.buf, batch.taskID(shard, i), s.IdempotencyKey, s.Input)
	return sealed
}
