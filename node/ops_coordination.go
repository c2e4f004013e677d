package node

import (
	"context"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// StandForLeader makes an agent a candidate for fleet leader, or renews its leader lease. It waits
// up to wait for an election.
func (n *Node) StandForLeader(ctx context.Context, in api.Candidacy, wait time.Duration) (api.FleetLeader, error) {
	return on(n, func(c *core) (api.FleetLeader, error) { return c.leaders.Stand(ctx, in, wait) })
}

// FleetHeartbeat records an agent's heartbeat, and renews its leader lease if it leads its fleet.
func (n *Node) FleetHeartbeat(ctx context.Context, fleet, agent string, h api.Heartbeat) (out api.FleetHeartbeat, err error) {
	if out.HeartbeatAck, err = n.Heartbeat(ctx, agent, h); err != nil {
		return out, err
	}
	out.Leader, err = on(n, func(c *core) (api.FleetLeader, error) { return c.leaders.Beat(ctx, fleet, agent) })
	return out, err
}

// Resign ends an agent's fleet leadership or candidacy.
func (n *Node) Resign(ctx context.Context, fleet, agent string) (api.FleetLeader, error) {
	return on(n, func(c *core) (api.FleetLeader, error) { return c.leaders.Resign(ctx, fleet, agent) })
}

// FleetLeaders returns the leader of fleet, or of every fleet if fleet is empty.
func (n *Node) FleetLeaders(ctx context.Context, fleet string) (api.FleetLeaders, error) {
	return on(n, func(c *core) (api.FleetLeaders, error) { return c.leaders.List(ctx, fleet) })
}

// Distribute submits tasks to a fleet, provided that the agent leads the fleet in the given term.
func (n *Node) Distribute(ctx context.Context, d api.Distribution) (out api.Distributed, err error) {
	if d.FleetID == "" {
		d.FleetID = "default"
	}
	for i := range d.Tasks {
		if of := &d.Tasks[i].FleetID; *of == "" {
			*of = d.FleetID
		} else if *of != d.FleetID {
			return out, problem.InvalidCandidacy("task %d belongs to fleet %.64q, not to %s", i+1, *of, d.FleetID)
		}
	}
	if _, err = on(n, func(c *core) (struct{}, error) {
		return struct{}{}, c.leaders.Leads(ctx, d.FleetID, d.AgentID, d.Term)
	}); err != nil {
		return out, err
	}
	out.Tasks, err = n.Submit(ctx, d.Tasks, d.AgentID)
	return out, err
}
