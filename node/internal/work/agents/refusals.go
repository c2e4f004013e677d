package agents

import (
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/cluster/lease"
)

// auditRefusal records a refused start, renewal or progress report in the audit log.
//
// A worker must renew its lease until its suspension or outcome is acknowledged, so the two requests often cross. Such
// a renewal writes nothing and is no sign of a lost lease, so it gets no record.
func (n *Agents) auditRefusal(q *lease.RenewRequest) {
	crossed := false
	if m := n.TaskShard(q.ID.Shard()); m != nil && q.Progress == nil {
		m.View(func(t *task.Tasks) { crossed = t.EndedBy(&task.Claim{ID: q.ID, Agent: q.Agent, Epoch: q.Epoch}) })
	}
	if !crossed {
		n.Refused(q.ID.Shard(), q.ID, q.Agent, q.Epoch, q.Verb)
	}
}
