package directory

import (
	"context"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
)

// Ops holds the API operations of this package.
var Ops = &ops.Group{Tag: "Agents"}

// registrar has the operations that also involve other services. The node implements it.
type registrar interface {
	Deregister(ctx context.Context, id string) error
}

// Operations on agents.
var (
	RegisterOp = ops.Declare(Ops, "register_agent", "POST /v1/agents/register", "Register an agent's capability manifest. Capabilities may be \"action:target\" strings. A Works With Agents manifest (with manifest_version) may be JSON or YAML.",
		ops.Work, ops.Checked(speaksForManifest), (*Directory).Register, ops.Decoder(ops.DecodeManifest))
	ListOp = ops.Declare(Ops, "list_agents", "GET /v1/agents", "List agents. If an action is given, the best-ranked agent is first.",
		ops.View, ops.InFleet("FleetID"), listAgents, ops.StaleReads)
	GetOp = ops.Declare(Ops, "get_agent", "GET /v1/agents/{id}", "Get an agent.",
		ops.View, ops.Of("", ops.AgentVisible), (*Directory).Agent, ops.StaleReads)
	DeregisterOp = ops.Declare(Ops, "deregister_agent", "DELETE /v1/agents/{id}", "Deregister an agent and reassign its tasks.",
		ops.Work, Runs(""), ops.NoOutput(registrar.Deregister), ops.Ending)
	_ = ops.Declare(Ops, "heartbeats", "POST /v1/agents/heartbeats", "Send heartbeats for a batch of agents.",
		ops.Work, ops.ByHandler, heartbeatBatch)
	HeartbeatOp = ops.Declare(Ops, "heartbeat", "POST /v1/agents/{id}/heartbeat", "Send an agent's heartbeat and load.",
		ops.Work, Runs("ID"), ops.WithID((*Directory).Heartbeat), ops.DecoderWithYAML(ops.DecodeHeartbeat))
	OverviewOp = ops.Declare(Ops, "overview", "", "List the fleets and their agents' capabilities.",
		ops.View, ops.ByHandler, func(n *Directory, ctx context.Context, _ ops.None) (api.Overview, error) {
			return n.Overview(api.CallerOf(ctx)), nil
		})
	ListTrustOp = ops.Declare(Ops, "list_trust", "GET /v1/trust", "List agents' trust measurements, scores and tiers.",
		ops.View, ops.ByHandler, (*Directory).Trusts)
	TrustHistoryOp = ops.Declare(Ops, "trust_history", "GET /v1/trust/{id}/history", "Get an agent's daily trust scores.",
		ops.View, ops.Of("", ops.AgentVisible), (*Directory).History)
)

func listAgents(n *Directory, ctx context.Context, f api.AgentFilter) (api.AgentPage, error) {
	if api.CallerOf(ctx).Fleet != "" {
		f.FleetID = "" // the caller's fleet confines the list, and unlike the filter it covers the agents that name no fleet
	}
	return n.Agents(ctx, f)
}

// speaksForManifest checks the token's agent patterns. [Directory.Register] checks the fleet.
func speaksForManifest(ctx context.Context, _ *ops.Table, m *api.Manifest) error {
	return ops.CheckSpeaksFor(ctx, m.AgentID)
}

// heartbeatBatch checks access to each agent separately, so that one rejection does not fail the
// batch.
func heartbeatBatch(t *ops.Table, ctx context.Context, in api.Heartbeats) (out api.HeartbeatsAck, err error) {
	if n := len(in.Heartbeats); n > api.MaxBatch {
		return out, problem.BatchTooLarge.Errorf("the request has %d heartbeats; the limit is %d", n, api.MaxBatch)
	}
	if in.Abandoned != nil || in.Keepalive != nil {
		n, err := ops.Service[*Directory](t)
		if err == nil && in.Abandoned != nil {
			err = n.ReportAbandoned(ctx, *in.Abandoned)
		}
		if err == nil && in.Keepalive != nil {
			err = n.Keepalive(ctx, *in.Keepalive)
		}
		if err != nil {
			return out, err
		}
	}
	for _, h := range in.Heartbeats {
		ack, err := HeartbeatOp.Call(ctx, t, ops.ID(h.AgentID, api.Heartbeat{Load: h.Load, CurrentTasks: h.CurrentTasks, State: h.State}))
		if err != nil {
			out.Refused = append(out.Refused, api.RefusedHeartbeat{AgentID: h.AgentID, Error: problem.From(err)})
			continue
		}
		out.IntervalSeconds = ack.IntervalSeconds
	}
	return out, nil
}
