package agents

import (
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// ExpireLeasesOf ends the leases of an agent that ran in this node's previous process. It does nothing if another process
// has taken the ID meanwhile. Each expiry names its epoch, so the call can be repeated or cancelled.
func ExpireLeasesOf(ctx context.Context, n *Agents, agent string) error {
	a, err := n.directory.Agent(ctx, agent)
	if err != nil {
		return err
	}
	isElsewhere := a.NodeID != "" && a.NodeID != n.ID.NodeID
	if isElsewhere || n.FormatOf(spec.ControlShard) < ledger.Format3 { // older releases cannot list an agent's leases
		return nil
	}
	for shard := uint32(1); shard < n.Shards(); shard++ {
		leases, err := route.QueryLeader(ctx, n.Router, shard, route.MethodLeasesOf, leasesOfRequest{shard, agent}, n.leasesOfHere)
		if err != nil {
			return err
		}
		if n.Sessions.Connected(agent) {
			return nil
		}
		if len(leases) == 0 {
			continue
		}
		n.Cfg.Logger.Info("agent ended with the node's previous process; expiring its leases", "layer", "L5", "agent", agent, "shard", shard, "tasks", len(leases))
		cmds := make([]ledger.Command, len(leases))
		for i, l := range leases {
			cmds[i] = &task.Expire{ID: l.ID, Agent: agent, Epoch: l.Epoch, Reason: task.ReasonAgentLost}
		}
		for _, result := range n.Do(ctx, shard, cmds) {
			if result.Err != nil && problem.From(result.Err).Retry != api.RetryNo { // otherwise the lease has ended already
				return result.Err
			}
		}
	}
	return nil
}
