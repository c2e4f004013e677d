package lease

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// A session that opens says what its agent still holds. What this node thinks
// the agent holds beyond that, nobody performs: it was pushed into a connection
// that broke, or its process was started anew. Left alone it would be renewed
// with the rest for as long as the session lasts. So its lease ends as if the
// agent were lost.

// Orphans drops, and returns, what agent is noted to hold beyond list.
func (h *Holdings) Orphans(agent string, list []api.Held) []ledger.Command {
	said := make(map[string]uint64, len(list))
	for _, x := range list {
		said[x.TaskID] = x.Epoch
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.held(agent) == 0 {
		return nil
	}
	var cmds []ledger.Command
	for id, x := range h.mu.byTask.all() {
		if epoch, ok := said[id.String()]; x.agent != agent || ok && epoch == x.epoch {
			continue
		}
		cmds = append(cmds, &ledger.Expire{ID: id, Agent: agent, Epoch: x.epoch, Reason: ledger.ReasonAgentLost})
	}
	for _, c := range cmds {
		id := c.(*ledger.Expire).ID
		h.forget(id, h.of(id))
	}
	return cmds
}

// AdmitExpire takes the end of a lost agent's lease only if the desk knows that
// very lease: who proposed it may have learnt late.
func (d *Desk) AdmitExpire(c *ledger.Expire) error {
	if c.Reason != ledger.ReasonAgentLost {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	switch _, v := d.claim(c.ID, c.Agent, c.Epoch); v {
	case ClaimHolds:
		return nil
	case ClaimNoDesk:
		return problem.ErrNotLeader
	}
	return problem.Stale(c.ID, c.Epoch)
}
