package client

import (
	"context"
	"time"

	"github.com/quorate/quorate/node/api"
)

// StandForLeader makes an agent a candidate for fleet leader, and waits up to wait (at most a
// minute) for an election. The leader renews its lease by calling it again or by sending
// heartbeats.
func (c *Client) StandForLeader(ctx context.Context, in api.Candidacy, wait time.Duration) (api.FleetLeader, error) {
	path, within := waiting("/v1/coordination/elect-leader", wait)
	return post[api.FleetLeader](ctx, c, within, path, in)
}

// FleetHeartbeat reports that an agent is alive, and returns its fleet's leader.
func (c *Client) FleetHeartbeat(ctx context.Context, fleet, agent string, h api.Heartbeat) (api.FleetHeartbeat, error) {
	return post[api.FleetHeartbeat](ctx, c, requestTimeout, "/v1/coordination/heartbeat", struct {
		AgentID string `json:"agent_id"`
		FleetID string `json:"fleet_id,omitempty"`
		api.Heartbeat
	}{agent, fleet, h})
}

// Resign ends an agent's fleet leadership or candidacy.
func (c *Client) Resign(ctx context.Context, fleet, agent string) (api.FleetLeader, error) {
	var l api.FleetLeader
	err := c.callWithCutoff(ctx, api.CutoffScope{Leaders: true}, "POST", "/v1/coordination/resign", api.Candidacy{FleetID: fleet, AgentID: agent}, &l)
	return l, err
}

// FleetLeaders returns the leader of fleet, or of every fleet if fleet is empty.
func (c *Client) FleetLeaders(ctx context.Context, fleet string) (api.FleetLeaders, error) {
	return get[api.FleetLeaders](ctx, c, requestTimeout, "/v1/coordination/leaders", reading(ctx, query("fleet_id", fleet)))
}

// Distribute submits tasks to a fleet as its leader. It fails if the leader's term has ended.
func (c *Client) Distribute(ctx context.Context, d api.Distribution) (api.Distributed, error) {
	return post[api.Distributed](ctx, c, requestTimeout, "/v1/coordination/distribute-work", d)
}
