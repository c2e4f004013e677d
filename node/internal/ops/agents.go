package ops

import (
	"context"
	"reflect"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// leaseBody is the input of a long poll for tasks.
type leaseBody struct{ Body api.LeaseRequest }

func (*leaseBody) lasts() bool { return true }

type settleBody struct {
	AgentID  string           `json:"agent_id,omitempty"`
	Outcomes []api.Settlement `json:"outcomes"`
}

type settleAnswer struct {
	Outcomes []api.SettleVerdict `json:"outcomes"`
}

// SessionBody lists the leases that a connecting agent still holds.
type SessionBody struct {
	Held []api.Held `json:"held,omitempty"`
}

type agentQuery struct {
	Action  string `query:"action"`
	Target  string `query:"target"`
	FleetID string `query:"fleet_id"`
	State   string `query:"state"`
	Limit   int    `query:"limit"`
	Cursor  string `query:"cursor"`
}

type trustQuery struct {
	Tier   string `query:"tier"`
	Limit  int    `query:"limit"`
	Cursor string `query:"cursor"`
}

func agentTable(b Backend) []Operation {
	return []Operation{
		row("POST", "/v1/leases", "lease", "Lease tasks for an agent, waiting up to wait_seconds for the first one.", Work, func(ctx context.Context, in leaseBody) (api.Leases, error) {
			in.Body.WaitSeconds = min(in.Body.WaitSeconds, MaxWait.Seconds())
			return b.Lease(ctx, in.Body)
		}),
		row("POST", "/v1/leases/settle", "settle", "Report the outcomes of a batch of held tasks. Returns one verdict per task.", Work, func(ctx context.Context, in struct{ Body settleBody }) (settleAnswer, error) {
			if n := len(in.Body.Outcomes); n > api.MaxBatch {
				return settleAnswer{}, problem.BatchTooLarge("the request has %d outcomes; the limit is %d", n, api.MaxBatch)
			}
			v, err := b.Settle(ctx, in.Body.AgentID, in.Body.Outcomes)
			return settleAnswer{v}, err
		}).many(Many),
		row("POST", "/v1/agents/register", "register_agent", "Register an agent's capability manifest. Capabilities may be \"action:target\" strings. A Works With Agents manifest (with manifest_version) may be JSON or YAML.", Work,
			func(ctx context.Context, in struct{ Body manifest }) (api.Agent, error) {
				return b.Register(ctx, in.Body.Manifest)
			}),
		row("GET", "/v1/agents", "list_agents", "List agents. If an action is given, the best-ranked agent is first.", Look, func(ctx context.Context, q agentQuery) (api.AgentPage, error) {
			return b.Agents(ctx, api.AgentFilter{Action: q.Action, Target: q.Target, FleetID: q.FleetID, State: q.State, Limit: q.Limit, Cursor: q.Cursor})
		}).read(),
		row("GET", "/v1/agents/{id}", "get_agent", "Get an agent.", Look, func(ctx context.Context, in taskID) (api.Agent, error) { return b.Agent(ctx, in.ID) }).read(),
		row("POST", "/v1/agents/remote", "add_remote_agent", "Register or update a remote agent that receives tasks over A2A 1.0.", Operate,
			func(ctx context.Context, in struct{ Body api.NewRemoteAgent }) (api.RemoteAgent, error) {
				in.Body.By = actorName(ctx, in.Body.By)
				return b.AddRemoteAgent(ctx, in.Body)
			}),
		row("DELETE", "/v1/agents/{id}", "deregister_agent", "Deregister an agent and reassign its tasks.", Work, func(ctx context.Context, in taskID) (none, error) {
			return none{}, b.Deregister(ctx, in.ID)
		}).Ending(),
		row("POST", "/v1/agents/heartbeats", "heartbeats", "Send heartbeats for a batch of agents.", Work,
			func(ctx context.Context, in struct{ Body api.Heartbeats }) (out api.HeartbeatsAck, err error) {
				if n := len(in.Body.Heartbeats); n > api.MaxBatch {
					return out, problem.BatchTooLarge("the request has %d heartbeats; the limit is %d", n, api.MaxBatch)
				}
				for _, h := range in.Body.Heartbeats {
					ack, err := b.Heartbeat(ctx, h.AgentID, api.Heartbeat{Load: h.Load, CurrentTasks: h.CurrentTasks, State: h.State})
					if err != nil {
						out.Refused = append(out.Refused, api.RefusedHeartbeat{AgentID: h.AgentID, Error: problem.From(err)})
						continue
					}
					out.IntervalSeconds = ack.IntervalSeconds
				}
				return out, nil
			}),
		row("POST", "/v1/agents/{id}/heartbeat", "heartbeat", "Send an agent's heartbeat and load.", Work, func(ctx context.Context, in ofTask[heartbeat]) (api.HeartbeatAck, error) {
			return b.Heartbeat(ctx, in.ID, in.Body.Heartbeat)
		}),
		stream[ofTask[SessionBody]]("POST", "/v1/agents/{id}/session", "session", "Open a session that streams NDJSON events. The agent is considered lost when the connection closes.", Work, reflect.TypeFor[api.SessionEvent]()),
		row("GET", "/v1/trust", "list_trust", "List agents' trust measurements, scores and tiers.", Look,
			func(ctx context.Context, q trustQuery) (api.TrustPage, error) {
				return b.Trusts(ctx, api.TrustFilter{Tier: q.Tier, Limit: q.Limit, Cursor: q.Cursor})
			}),
		row("GET", "/v1/trust/{id}", "trust", "Get an agent's trust measurements, score and tiers.", Look, func(ctx context.Context, in taskID) (api.Trust, error) { return b.Trust(ctx, in.ID) }),
		row("GET", "/v1/trust/{id}/history", "trust_history", "Get an agent's daily trust scores.", Look, func(ctx context.Context, in taskID) (api.TrustHistory, error) { return b.TrustHistory(ctx, in.ID) }),
		row("POST", "/v1/trust/rate", "rate_agent", "Submit one agent's rating of another agent that it has worked with.", Work, func(ctx context.Context, in struct{ Body api.Rating }) (api.Trust, error) {
			return b.RateAgent(ctx, in.Body)
		}),
		row("POST", "/v1/trust/report", "claim_trust", "Store an agent's claims about itself. They are displayed but do not affect its score.", Work, func(ctx context.Context, in struct{ Body api.TrustClaims }) (api.Trust, error) {
			return b.ClaimTrust(ctx, in.Body)
		}),
	}
}
