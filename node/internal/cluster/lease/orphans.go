package lease

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// An agent lists its leases when it opens a session. Any other lease recorded for it is an orphan:
// the connection broke during delivery, or the agent restarted. The session would renew an orphan
// indefinitely, so it is expired as if the agent were lost.

// Orphans removes the agent's leases that are not in the given list, and returns commands that expire them.
func (h *Holdings) Orphans(agent string, list []api.Held) []ledger.Command {
	said := make(map[string]uint64, len(list))
	for _, x := range list {
		said[x.TaskID] = x.Epoch
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	var cmds []ledger.Command
	for id, x := range h.leasesOf(agent) {
		if epoch, ok := said[id.String()]; !ok || epoch != x.epoch {
			cmds = append(cmds, &task.Expire{ID: id, Agent: agent, Epoch: x.epoch, Reason: task.ReasonAgentLost})
			h.dropUnended(id, x)
		}
	}
	return cmds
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
