package agents

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

// auditRefusal records a refused start, renewal or progress report in the audit log.
//
// A worker must renew its lease until its suspension or outcome is acknowledged, so the two requests often cross. Such
// a renewal writes nothing and is no sign of a lost lease, so it gets no record.
func auditRefusal(n *route.Router, q *lease.RenewRequest) {
	if q.Progress != nil || !endedByHolder(n, q) {
		n.Refused(q.ID.Shard(), q.ID, q.Agent, q.Epoch, q.Verb)
	}
}

// endedByHolder reports whether the claimed lease was its task's last one, and its holder's report ended it.
func endedByHolder(n *route.Router, q *lease.RenewRequest) bool {
	m := n.TaskShard(q.ID.Shard())
	if m == nil {
		return false
	}
	released := false
	m.View(func(t *task.Tasks) { released = t.EndedBy(&task.Claim{ID: q.ID, Agent: q.Agent, Epoch: q.Epoch}) })
	if released {
		return true
	}
	t, _, err := m.Peek(q.ID)
	if err != nil || t.Agent != q.Agent || t.Epoch != q.Epoch {
		return false
	}
	if t.State == ledger.StateCompleted {
		return t.Txn == nil || t.Txn.Verify.IsZero() // otherwise its verifier may have completed it
	}
	switch t.Cause {
	case cause.Reported.String(), cause.Outage.String(), cause.Unreadable.String(), cause.BudgetSpent.String():
		return true
	}
	return false
}
