package agents

import (
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/spec"
)

// timerLoop fires the lease table timers and proposes the resulting commands.
func (n *Agents) timerLoop() {
	ticks := ticker{}
	n.Every(lease.TimerInterval, func() {
		now := n.NowMillis()
		paused := fleet.ClusterPaused(n.Router)
		for shard, r := range *n.Replicas.Of.Load() {
			r.LeaseTable.SetHeadroom(route.Headroom(n.Store, shard))
			ticks.tick(n.Router, shard, r.Machine)
			if paused {
				r.LeaseTable.Pack()
				continue
			}
			due, asks := r.LeaseTable.Due(now)
			var cmds, pins []ledger.Command
			for _, c := range due {
				if _, ok := c.(*task.Pin); ok {
					pins = append(pins, c)
				} else {
					cmds = append(cmds, n.Interrupting(shard, c))
				}
			}
			if len(pins) > 0 {
				n.Background(func() { _, _ = n.CommitPins(n.Ctx, shard, pins) }) // a pin that fails is retried by its timer
			}
			for part := range slices.Chunk(cmds, route.MaxForwarded) {
				n.Propose(shard, part)
			}
			if len(asks) > 0 {
				n.askHeld(asks)
			}
		}
	})
}

// agentLoop reports recently seen agents and expires fleet requirements. On the control leader it
// also detects unresponsive agents.
func (n *Agents) agentLoop() {
	n.Every(n.directory.LivenessTick(), func() {
		n.directory.FlushSeen(n.Holds.Leased(n.NowMillis()))
		n.eligibility.ExpireRequirements()
		if id, _ := n.Leaders.Of(spec.ControlShard); id == n.ID.RaftID {
			n.directory.MarkUnresponsive()
		}
	})
}
