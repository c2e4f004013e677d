package tasks

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/spec"
)

// Tasks that are submitted together mostly differ in input and key only. The first of
// them is checked, shown to the rules and encoded; the next ones copy the rest from it.

// model is a plain task that was taken. The next tasks of the batch may be like it.
type model struct {
	spec    *api.TaskSpec // nil: none
	fleet   string
	stencil *ledger.Stencil
}

// alike says that two tasks are plain and differ in input and key only.
func alike(a, b *api.TaskSpec) bool {
	return a.Action == b.Action && a.Target == b.Target && a.FleetID == b.FleetID && a.Description == b.Description && a.Priority == b.Priority &&
		a.Guarantee == b.Guarantee && a.LeaseSeconds == b.LeaseSeconds && a.Reversible == b.Reversible && a.SessionID == b.SessionID && a.Traceparent == b.Traceparent && plainTask(a) && plainTask(b)
}

func plainTask(s *api.TaskSpec) bool {
	return s.Deadline == nil && s.NotBefore == nil && s.RetryPolicy == nil && s.ParentTaskID == "" && s.OnDependencyFailure == "" && s.AttemptTimeoutSeconds == 0 &&
		len(s.After)+len(s.Context)+len(s.Rollback)+len(s.Verify)+len(s.Approval)+len(s.Compliance)+len(s.Snapshot)+len(s.Gate) == 0
}

// modelOf makes a model of the first of specs, which was taken as c. It makes none if
// the next task is of another kind, or if any rule applies: it may look at the input.
func (n *Tasks) modelOf(specs []api.TaskSpec, c *ledger.Submit) (m model) {
	if len(specs) < 2 || n.Cfg.Ruled || !alike(&specs[0], &specs[1]) {
		return m
	}
	if packs, err := n.rules.PacksOf(c.Spec.Fleet); err != nil || len(packs) > 0 {
		return m
	}
	return model{spec: &specs[0], fleet: c.Spec.Fleet, stencil: ledger.NewStencil(c)}
}

// copyOf is the command for a task that is like m. It is nil if the task differs, or
// has a mistake: then the full check names it.
func (n *Tasks) copyOf(m *model, s *api.TaskSpec, batch *sealer, now int64, shard uint32, serial uint64) ledger.Command {
	if m.spec == nil || !alike(m.spec, s) || len(s.IdempotencyKey) > spec.MaxKeyBytes || text.Name(s.IdempotencyKey) != nil || n.CheckJSON("input", s.Input) != nil {
		return nil
	}
	if s.IdempotencyKey != "" {
		shard = n.KeyShard(m.fleet, s.IdempotencyKey)
	}
	sealed := &batch.seals[0]
	batch.seals = batch.seals[1:]
	*sealed, batch.buf = m.stencil.Seal(batch.buf, ledger.NewTaskID(shard, now, serial), s.IdempotencyKey, s.Input)
	return sealed
}
