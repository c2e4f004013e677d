package node

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/stream"
	"github.com/quorate/quorate/node/internal/work/agents"
)

// Lease assigns ready tasks to an agent.
func (n *Node) Lease(ctx context.Context, req api.LeaseRequest) (api.Leases, error) {
	return on(n, func(c *core) (api.Leases, error) { return c.agents.LeaseWithoutSession(ctx, req) })
}

// Start marks a leased task as running.
func (n *Node) Start(ctx context.Context, id string, cl api.Claim) (api.Renewal, error) {
	return on(n, func(c *core) (api.Renewal, error) { return c.agents.Start(ctx, id, cl) })
}

// Renew extends a lease.
func (n *Node) Renew(ctx context.Context, id string, cl api.Claim) (api.Renewal, error) {
	return on(n, func(c *core) (api.Renewal, error) { return c.agents.Renew(ctx, id, cl) })
}

// Progress stores the lease holder's progress report.
func (n *Node) Progress(ctx context.Context, id string, cl api.Claim) (api.Renewal, error) {
	return on(n, func(c *core) (api.Renewal, error) { return c.agents.Progress(ctx, id, cl) })
}

// Settle reports the outcomes of leased tasks.
func (n *Node) Settle(ctx context.Context, agentID string, list []api.Settlement) ([]api.SettleVerdict, error) {
	return on(n, func(c *core) ([]api.SettleVerdict, error) { return c.agents.Settle(ctx, agentID, list) })
}

// Register creates or updates an agent from its manifest.
func (n *Node) Register(ctx context.Context, m api.Manifest) (api.Agent, error) {
	return on(n, func(c *core) (api.Agent, error) { return c.directory.Register(ctx, m) })
}

// AddRemoteAgent registers a remote A2A agent, which then receives tasks like any other agent.
func (n *Node) AddRemoteAgent(ctx context.Context, in api.NewRemoteAgent) (api.RemoteAgent, error) {
	return on(n, func(c *core) (api.RemoteAgent, error) { return c.remote.Add(ctx, in) })
}

// Heartbeat records that an agent is alive, with its reported status.
func (n *Node) Heartbeat(ctx context.Context, id string, h api.Heartbeat) (api.HeartbeatAck, error) {
	return on(n, func(c *core) (api.HeartbeatAck, error) { return c.directory.Heartbeat(ctx, id, h) })
}

// ReportAbandoned records how many of an agent's handlers still run after their stop signal. Workers call it themselves.
func (n *Node) ReportAbandoned(ctx context.Context, report api.AbandonedHandlers) error {
	return do(n, func(c *core) error { return c.directory.ReportAbandoned(ctx, report) })
}

// Agent returns one agent.
func (n *Node) Agent(ctx context.Context, id string) (api.Agent, error) {
	return on(n, func(c *core) (api.Agent, error) { return c.directory.Agent(ctx, id) })
}

// Agents lists agents.
func (n *Node) Agents(ctx context.Context, f api.AgentFilter) (api.AgentPage, error) {
	return on(n, func(c *core) (api.AgentPage, error) { return c.directory.Agents(ctx, f) })
}

// Deregister removes an agent.
func (n *Node) Deregister(ctx context.Context, id string) error {
	c, err := n.member()
	if err != nil {
		return err
	}
	superseded, err := c.directory.Deregister(ctx, id, c.remote.Remove)
	if superseded || err != nil && problem.From(err).Status != http.StatusNotFound { // on a retry, the agent may be gone while its reservations remain
		return err
	}
	if e := c.reserve.Over(ctx, api.ReservationFilter{AgentID: id}); err == nil {
		err = e
	}
	return err
}

// Session keeps an agent connected until ctx or the connection ends.
func (n *Node) Session(ctx context.Context, agentID string, held []api.Held, send func(api.SessionEvent) error) error {
	return do(n, func(c *core) error {
		return c.agents.Session(ctx, agents.SessionInput{AgentID: agentID, Held: held, Send: send})
	})
}

// Overview returns the fleets and their agents' capabilities. A caller that is limited to one fleet
// sees only that fleet.
func (n *Node) Overview(ctx context.Context) (api.Overview, error) {
	return on(n, func(c *core) (api.Overview, error) { return c.directory.Overview(api.CallerOf(ctx)), nil })
}

// Trust returns an agent's trust metrics.
func (n *Node) Trust(ctx context.Context, id string) (api.Trust, error) {
	return on(n, func(c *core) (api.Trust, error) { return c.registry.Trust(ctx, id) })
}

// TrustHistory returns an agent's daily trust scores.
func (n *Node) TrustHistory(ctx context.Context, id string) (api.TrustHistory, error) {
	return on(n, func(c *core) (api.TrustHistory, error) { return c.directory.History(ctx, id) })
}

// RateAgent records one agent's rating of another.
func (n *Node) RateAgent(ctx context.Context, in api.Rating) (api.Trust, error) {
	return on(n, func(c *core) (api.Trust, error) { return c.registry.Rate(ctx, in) })
}

// ClaimTrust records an agent's self-reported trust claims.
func (n *Node) ClaimTrust(ctx context.Context, in api.TrustClaims) (api.Trust, error) {
	return on(n, func(c *core) (api.Trust, error) { return c.registry.Claim(ctx, in) })
}

// Trusts lists agents' trust metrics, ordered by agent ID.
func (n *Node) Trusts(ctx context.Context, f api.TrustFilter) (api.TrustPage, error) {
	return on(n, func(c *core) (api.TrustPage, error) { return c.directory.Trusts(ctx, f) })
}

// OpenWork opens an agent's work session.
func (n *Node) OpenWork(ctx context.Context, h api.WorkHello) (stream.Worker, error) {
	c, err := n.member()
	if err != nil {
		return nil, err
	}
	if c.Closing() {
		return nil, problem.NodeLeaving.Errorf("this node is shutting down")
	}
	w, err := c.agents.OpenWork(ctx, h)
	if errors.Is(err, context.Canceled) {
		return nil, problem.Cancelled.Errorf("the connection closed while the session was being opened")
	}
	return w, err
}

// Autonomy returns a fleet's autonomy policy: the trust tier that agents need for tasks without
// human approval.
func (n *Node) Autonomy(ctx context.Context, fleet string) (api.Autonomy, error) {
	return on(n, func(c *core) (api.Autonomy, error) { return c.eligibility.Autonomy(ctx, fleet) })
}

// SetAutonomy sets a fleet's autonomy policy. Fleet "*" sets the default.
func (n *Node) SetAutonomy(ctx context.Context, a api.Autonomy) (api.Autonomy, error) {
	return on(n, func(c *core) (api.Autonomy, error) { return c.eligibility.SetAutonomy(ctx, a, false) })
}

// RemoveAutonomy deletes a fleet's autonomy policy, so that the default applies.
func (n *Node) RemoveAutonomy(ctx context.Context, fleet, by string) error {
	_, err := on(n, func(c *core) (api.Autonomy, error) {
		return c.eligibility.SetAutonomy(ctx, api.Autonomy{FleetID: fleet, By: by}, true)
	})
	return err
}

// Offer offers a leased task to another agent or a person.
func (n *Node) Offer(ctx context.Context, o api.Offer) (api.Handoff, error) {
	return on(n, func(c *core) (api.Handoff, error) { return c.handoffs.Offer(ctx, o) })
}

// Handoff returns a handoff. It blocks for at most the duration wait until the recipient responds.
func (n *Node) Handoff(ctx context.Context, id string, wait time.Duration) (api.Handoff, error) {
	return on(n, func(c *core) (api.Handoff, error) { return c.handoffs.Handoff(ctx, id, wait) })
}

// Handoffs lists handoffs.
func (n *Node) Handoffs(ctx context.Context, f api.HandoffFilter) (api.HandoffList, error) {
	return on(n, func(c *core) (api.HandoffList, error) { return c.handoffs.Handoffs(ctx, f) })
}

// AcceptHandoff transfers an offered task to the recipient.
func (n *Node) AcceptHandoff(ctx context.Context, id string, r api.HandoffReply) (api.HandoffTaken, error) {
	return on(n, func(c *core) (api.HandoffTaken, error) { return c.handoffs.Accept(ctx, id, r) })
}

// RefuseHandoff declines an offer. The sender keeps the task.
func (n *Node) RefuseHandoff(ctx context.Context, id string, r api.HandoffReply) (api.Handoff, error) {
	return on(n, func(c *core) (api.Handoff, error) { return c.handoffs.Refuse(ctx, id, r) })
}

// WithdrawHandoff cancels an offer.
func (n *Node) WithdrawHandoff(ctx context.Context, id string, r api.HandoffReply) (api.Handoff, error) {
	return on(n, func(c *core) (api.Handoff, error) { return c.handoffs.Withdraw(ctx, id, r) })
}

// Inbox lists the pending items of an agent or a person.
func (n *Node) Inbox(ctx context.Context, who, seen string, wait time.Duration) (api.Inbox, error) {
	return on(n, func(c *core) (api.Inbox, error) { return c.handoffs.Inbox(ctx, who, seen, wait) })
}
