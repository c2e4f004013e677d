package agents

// The control shard records that an agent is lost, and each task shard's leader then ends the agent's leases. A replica
// that restarts or lags applies that record late, when the agent may have returned and taken other tasks. A late record
// therefore counts only if the agent is still lost once the replica has caught up.

import (
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/work/directory"
)

// lateEventMillis is the age from which an agent event may be outdated.
const lateEventMillis = 500

// endsLeases reports whether an agent in this state loses its leases. A merely silent one keeps them until they expire.
func endsLeases(state control.AgentStatus, reason string) bool {
	if state == control.AgentUnresponsive {
		return reason == directory.MissedHeartbeats
	}
	return state == control.AgentOffline || state == control.AgentGone
}

// handleLoss ends the leases of an agent that the latest control entry records as lost.
func (n *Agents) handleLoss(id string) {
	pool := n.fleets.LastHome(id).Pool()
	var entryMillis int64
	n.Control.View(func(c *control.Control) { entryMillis = c.NowMillis() })
	if n.LedgerMillis()-entryMillis < lateEventMillis {
		n.Holds.DropAgent(id)
		n.Background(func() { n.expireAgent(id, pool) })
		return
	}
	n.Background(func() {
		if n.AwaitControl(n.Ctx) != nil {
			return // the leases expire normally
		}
		if a, known := n.directory.Local(id); !known || endsLeases(a.State, a.Reason) {
			n.Holds.DropAgent(id)
			n.expireAgent(id, pool)
		}
	})
}

// expireAgent proposes the expiry of an agent's leases in the shards that this node leads. If the agent
// is dedicated to a pool, it skips the actions that another fleet declared under the same name.
func (n *Agents) expireAgent(id, pool string) {
	for shard, r := range *n.Replicas.Of.Load() {
		d := r.LeaseTable
		cmds := slices.DeleteFunc(d.Lost(id), func(c ledger.Command) bool {
			b, _ := d.BriefOf(c.(*task.Expire).ID)
			return pool != "" && b.Self && !n.eligibility.Serves(pool, b.Fleet)
		})
		if len(cmds) > 0 {
			n.Cfg.Logger.Info("agent lost; expiring its leases", "layer", "L5", "agent", id, "shard", shard, "tasks", len(cmds))
			n.DoLocal(n.Ctx, shard, cmds)
		}
	}
}
