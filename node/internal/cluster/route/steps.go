package route

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/cluster/lease"
)

// stepClaim returns the lease and the verb of a holder's step command, or nil for any other command.
func stepClaim(c ledger.Command) (*task.Claim, string) {
	switch c := c.(type) {
	case *task.SaveSteps:
		return &c.Claim, ledger.VerbStep
	case *task.RecordRequests:
		return &c.Claim, ledger.VerbStep
	case *task.FilePart:
		return &c.Claim, ledger.VerbStep
	case *task.Continue:
		return &c.Claim, ledger.VerbSuspend
	case *task.Suspend:
		return &c.Claim, ledger.VerbSuspend
	}
	return nil, ""
}

// repeatsSuspension reports whether a stale claim belongs to a Suspend that was already applied.
func (n *Router) repeatsSuspension(shard uint32, c *task.Claim, verb string) (repeats bool) {
	if m := n.TaskShard(shard); m != nil && verb == ledger.VerbSuspend {
		m.View(func(t *task.Tasks) { repeats = t.EndedBy(c) })
	}
	return repeats
}

// admitStep validates the claim of a step command against the lease table.
func (n *Router) admitStep(d *lease.Table, shard uint32, c *task.Claim, verb string, nowMillis int64) lease.ClaimVerdict {
	v := d.AdmitStep(c.ID, c.Agent, c.Epoch, nowMillis)
	if v == lease.ClaimStale && n.repeatsSuspension(shard, c, verb) {
		return lease.ClaimValid
	}
	return v
}

// RunMessage returns the value of [task.Tasks.RunMessage], or nil.
func (m *TaskMachine) RunMessage(id ledger.TaskID) (value []byte, err error) {
	var s *task.Step
	m.View(func(t *task.Tasks) { s, err = t.RunMessage(id) })
	if s == nil || err != nil {
		return nil, err
	}
	err = s.Load()
	return s.Value, err
}
