package lease

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// An agent lists its leases when it opens a session. Any other lease recorded for it is an orphan:
// the connection broke during delivery, or the agent restarted. The session would renew an orphan
// indefinitely, so it is ended.

// Orphan is a lease that its agent has not listed.
type Orphan struct {
	ID        ledger.TaskID
	Epoch     uint64
	Delivered bool // this process has sent it to the agent, or has had a report of its start or outcome
}

// Orphans removes and returns the agent's leases that are not in the given list.
func (h *Holdings) Orphans(agent string, list []api.Held) (orphans []Orphan) {
	said := make(map[string]uint64, len(list))
	for _, x := range list {
		said[x.TaskID] = x.Epoch
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for id, x := range h.leasesOf(agent) {
		if epoch, ok := said[id.String()]; !ok || epoch != x.epoch {
			orphans = append(orphans, Orphan{ID: id, Epoch: x.epoch, Delivered: x.granted || x.begun || x.settling || x.abandoned})
			h.dropUnended(id, x)
		}
	}
	return orphans
}

// AdmitExpire rejects the expiry of a lost agent's lease unless that exact lease is current. The
// proposer's information may be stale.
func (d *Table) AdmitExpire(c *task.Expire) error {
	if c.Reason != task.ReasonAgentLost {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	switch _, v := d.claim(c.ID, c.Agent, c.Epoch); v {
	case ClaimValid:
		return nil
	case ClaimNotLeader:
		return problem.ErrNotLeader
	}
	return problem.Stale(c.ID, c.Epoch)
}
