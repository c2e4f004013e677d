package ops

import (
	"context"

	"github.com/quorate/quorate/node/api"
)

// Agent operations require that the caller may act as the agent named in the request.

// asAgent calls ask if the caller may act as the given agent.
func asAgent[R any](ctx context.Context, agentID string, ask func() (R, error)) (R, error) {
	if err := CheckActAs(ctx, agentID); err != nil {
		var none R
		return none, err
	}
	return ask()
}

func (g *guard) AppendLog(ctx context.Context, id string, p api.LogPiece) (api.LogKept, error) {
	return asAgent(ctx, p.AgentID, func() (api.LogKept, error) { return g.Backend.AppendLog(ctx, id, p) })
}

func (g *guard) Declare(ctx context.Context, list []api.ActionRequest, by string) ([]api.ActionVerdict, error) {
	for i := range list {
		if err := CheckActAs(ctx, list[i].AgentID); err != nil {
			return nil, err
		}
	}
	return g.Backend.Declare(ctx, list, by)
}

func (g *guard) Save(ctx context.Context, id string, s api.SaveRequest, snapshot bool) (api.Task, error) {
	return asAgent(ctx, s.AgentID, func() (api.Task, error) { return g.Backend.Save(ctx, id, s, snapshot) })
}

func (g *guard) Lease(ctx context.Context, req api.LeaseRequest) (api.Leases, error) {
	return asAgent(ctx, req.AgentID, func() (api.Leases, error) { return g.Backend.Lease(ctx, req) })
}

func (g *guard) Start(ctx context.Context, id string, c api.Claim) (api.Renewal, error) {
	return asAgent(ctx, c.AgentID, func() (api.Renewal, error) { return g.Backend.Start(ctx, id, c) })
}

func (g *guard) Renew(ctx context.Context, id string, c api.Claim) (api.Renewal, error) {
	return asAgent(ctx, c.AgentID, func() (api.Renewal, error) { return g.Backend.Renew(ctx, id, c) })
}

func (g *guard) Progress(ctx context.Context, id string, c api.Claim) (api.Renewal, error) {
	return asAgent(ctx, c.AgentID, func() (api.Renewal, error) { return g.Backend.Progress(ctx, id, c) })
}

func (g *guard) Settle(ctx context.Context, agentID string, list []api.Settlement) ([]api.SettleVerdict, error) {
	for i := range list {
		who := list[i].AgentID
		if who == "" {
			who = agentID
		}
		if err := CheckActAs(ctx, who); err != nil {
			return nil, err
		}
	}
	return g.Backend.Settle(ctx, agentID, list)
}

func (g *guard) Register(ctx context.Context, m api.Manifest) (api.Agent, error) {
	return asAgent(ctx, m.AgentID, func() (api.Agent, error) { return g.Backend.Register(ctx, m) })
}

func (g *guard) Heartbeat(ctx context.Context, id string, h api.Heartbeat) (api.HeartbeatAck, error) {
	return asAgent(ctx, id, func() (api.HeartbeatAck, error) { return g.Backend.Heartbeat(ctx, id, h) })
}

func (g *guard) Deregister(ctx context.Context, id string) error {
	if err := CheckActAs(ctx, id); err != nil {
		return err
	}
	return g.Backend.Deregister(ctx, id)
}

func (g *guard) Session(ctx context.Context, agentID string, held []api.Held, send func(api.SessionEvent) error) error {
	if err := CheckActAs(ctx, agentID); err != nil {
		return err
	}
	return g.Backend.Session(ctx, agentID, held, send)
}

func (g *guard) RegisterIdentity(ctx context.Context, in api.NewIdentity) (api.Identity, error) {
	return asAgent(ctx, in.AgentID, func() (api.Identity, error) { return g.Backend.RegisterIdentity(ctx, in) })
}

func (g *guard) RegisterEntry(ctx context.Context, in api.NewEntry) (api.Entry, error) {
	return asAgent(ctx, in.AgentID, func() (api.Entry, error) { return g.Backend.RegisterEntry(ctx, in) })
}

func (g *guard) DeclareCapabilities(ctx context.Context, agentID string, in api.CapabilityChange) (api.Entry, error) {
	return asAgent(ctx, agentID, func() (api.Entry, error) { return g.Backend.DeclareCapabilities(ctx, agentID, in) })
}

func (g *guard) RateAgent(ctx context.Context, in api.Rating) (api.Trust, error) {
	return asAgent(ctx, in.From, func() (api.Trust, error) { return g.Backend.RateAgent(ctx, in) })
}

func (g *guard) ClaimTrust(ctx context.Context, in api.TrustClaims) (api.Trust, error) {
	return asAgent(ctx, in.AgentID, func() (api.Trust, error) { return g.Backend.ClaimTrust(ctx, in) })
}

func (g *guard) Autonomy(ctx context.Context, fleet string) (api.Autonomy, error) {
	if err := scopeFleet(ctx, &fleet); err != nil {
		return api.Autonomy{}, err
	}
	return g.Backend.Autonomy(ctx, fleet)
}

func (g *guard) SetAutonomy(ctx context.Context, a api.Autonomy) (api.Autonomy, error) {
	if err := scopeFleet(ctx, &a.FleetID); err != nil {
		return api.Autonomy{}, err
	}
	return g.Backend.SetAutonomy(ctx, a)
}

func (g *guard) RemoveAutonomy(ctx context.Context, fleet, by string) error {
	if err := scopeFleet(ctx, &fleet); err != nil {
		return err
	}
	return g.Backend.RemoveAutonomy(ctx, fleet, by)
}
