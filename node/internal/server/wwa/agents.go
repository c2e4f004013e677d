package wwa

import (
	"context"
	"encoding/json"
	"maps"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/registry"
	"github.com/quorate/quorate/node/internal/work/directory"
)

func (f *adapter) agents() []ops.Operation {
	return []ops.Operation{
		path("POST", "/agents/register", ops.Work, f.registerAgent),
		path("POST", "/peers/announce", ops.Work, f.registerAgent),
		path("GET", "/agents", ops.View, f.listAgents),
		path("GET", "/agents/{id}", ops.View, func(ctx context.Context, r *ops.Request, _ none) (any, error) {
			a, err := directory.GetOp.Call(ctx, f.table, r.Path("id"))
			if err != nil {
				return nil, err
			}
			return manifestOf(&a), nil
		}),
		ending(path("DELETE", "/agents/{id}", ops.Work, func(ctx context.Context, r *ops.Request, _ none) (any, error) {
			_, err := directory.DeregisterOp.Call(ctx, f.table, r.Path("id"))
			return nil, err
		})),
		path("POST", "/agents/{id}/heartbeat", ops.Work, func(ctx context.Context, r *ops.Request, body []byte) (any, error) {
			return f.agentHeartbeat(ctx, r.Path("id"), body)
		}),
		path("POST", "/heartbeat", ops.Work, f.selfHeartbeat),
		path("GET", "/peers", ops.View, f.peers),
	}
}

// registerAgent registers an agent from its manifest and records the status that the manifest reports.
func (f *adapter) registerAgent(ctx context.Context, _ *ops.Request, body []byte) (any, error) {
	m, err := ops.PublishedManifest(body)
	if err != nil {
		return nil, err
	}
	a, err := directory.RegisterOp.Call(ctx, f.table, m)
	if err != nil {
		return nil, err
	}
	if h, err := ops.PublishedHeartbeat(m.Metadata); err == nil && h != (api.Heartbeat{}) && h != (api.Heartbeat{State: api.AgentHealthy}) {
		if _, err := directory.HeartbeatOp.Call(ctx, f.table, ops.ID(m.AgentID, h)); err != nil {
			return nil, err
		}
	}
	return created(object{"agent_id": a.AgentID, "status": "active", "registered_at": a.RegisteredAt}), nil
}

func (f *adapter) agentHeartbeat(ctx context.Context, id string, body []byte) (any, error) {
	h, err := ops.PublishedHeartbeat(body)
	if err != nil {
		return nil, err
	}
	ack, err := directory.HeartbeatOp.Call(ctx, f.table, ops.ID(id, h))
	return object{"agent_id": ack.AgentID, "status": ack.State, "interval_seconds": ack.IntervalSeconds, "timestamp": time.Now().UTC().Truncate(time.Second)}, err
}

// selfHeartbeat handles a heartbeat that identifies the agent in the body or in a header.
func (f *adapter) selfHeartbeat(ctx context.Context, _ *ops.Request, body []byte) (any, error) {
	var who struct {
		AgentID string `json:"agent_id"`
	}
	if e := ops.DecodeLenient(body, &who); e != nil {
		return nil, e
	}
	if c := api.CallerOf(ctx); who.AgentID == "" && c.Known == api.KnownClaim {
		who.AgentID = c.Name
	}
	if who.AgentID == "" {
		return nil, problem.AgentIDMissing("the heartbeat has no agent_id")
	}
	return f.agentHeartbeat(ctx, who.AgentID, body)
}

// listAgents lists agents. If the query names an action, the best-ranked agent comes first.
func (f *adapter) listAgents(ctx context.Context, r *ops.Request, _ none) (any, error) {
	page, err := directory.ListOp.Call(ctx, f.table, api.AgentFilter{Action: r.Query.Get("action"), Target: r.Query.Get("target"), FleetID: r.Query.Get("fleet_id"), Limit: api.DefaultPage, Cursor: r.Query.Get("cursor")})
	if err != nil {
		return nil, err
	}
	list := make([]object, len(page.Agents))
	for i := range list {
		list[i] = manifestOf(&page.Agents[i])
	}
	out := object{"agents": list, "count": page.Count, "recommended": page.Recommended}
	if page.NextCursor != "" {
		out["next_cursor"] = page.NextCursor
	}
	return out, nil
}

// peers lists the agents that have a capability, in the peer discovery format.
func (f *adapter) peers(ctx context.Context, r *ops.Request, _ none) (any, error) {
	action, target, _ := strings.Cut(r.Query.Get("capability"), ":")
	page, err := directory.ListOp.Call(ctx, f.table, api.AgentFilter{Action: action, Target: target, Limit: api.MaxPage})
	if err != nil {
		return nil, err
	}
	list := make([]object, len(page.Agents))
	for i := range list {
		a := &page.Agents[i]
		list[i] = object{"agent_id": a.AgentID, "capabilities": registry.CapabilityNames(a.Capabilities), "availability": stateOf(a), "load": a.Load}
	}
	return list, nil
}

// stateOf maps an agent's state to a WWA state.
func stateOf(a *api.Agent) string {
	switch {
	case a.State == api.AgentUnresponsive || a.State == api.AgentOffline:
		return api.AgentOffline
	case a.Says != "" && a.Says != api.AgentDraining:
		return a.Says
	case a.State == api.AgentDraining:
		return api.AgentBusy
	}
	return api.AgentHealthy
}

// claimsIdentity reports whether a manifest carries a signature or claims to be verified. The
// specification does not define the signed content, so the claim cannot be verified.
func claimsIdentity(m object) bool {
	of, _ := m["identity"].(map[string]any)
	return m["identity_sig"] != nil || of["identity_sig"] != nil || m["identity_verified"] != nil
}

// manifestOf returns an agent's registered manifest with its current status and metrics added.
func manifestOf(a *api.Agent) object {
	m := object{}
	if json.Unmarshal(a.Metadata, &m) != nil || m["manifest_version"] == nil && m["agent_id"] == nil { // registered through the native API
		m = object{"manifest_version": "1.0.0", "agent_id": a.AgentID, "endpoint": object{"address": a.Endpoint}, "metadata": a.Metadata}
		for name, v := range map[string]string{"name": a.Name, "version": a.Version, "description": a.Description, "fleet_id": a.FleetID} {
			if v != "" {
				m[name] = v
			}
		}
	}
	m["capabilities"], m["tools"] = capabilitiesOf(m["capabilities"], a.Capabilities), a.Tools
	m["available_capabilities"] = a.Available
	if claimsIdentity(m) {
		m["identity_verified"] = false
	}
	status := childObject(m, "status")
	maps.Copy(status, object{"state": stateOf(a), "load": a.Load, "current_tasks": a.CurrentTasks, "max_tasks": a.MaxTasks, "last_heartbeat": a.LastHeartbeat,
		"uptime_seconds": int(time.Since(a.RegisteredAt).Seconds()), "trust_score": a.Score})
	maps.Copy(childObject(m, "metrics"), object{"tasks_completed": a.Completed, "tasks_failed": a.Failed + a.Lost})
	if a.Rank != nil {
		m["rank"] = a.Rank
	}
	return m
}

// childObject returns the object m[name], creating it if necessary.
func childObject(m object, name string) object {
	x, ok := m[name].(object)
	if !ok {
		x = object{}
		m[name] = x
	}
	return x
}

// capabilitiesOf renders caps, keeping any extra fields from the registered manifest.
func capabilitiesOf(said any, caps []api.Capability) []object {
	list, _ := said.([]any)
	out := make([]object, len(caps))
	for i, c := range caps {
		x := object{}
		for _, s := range list {
			if o, ok := s.(object); ok && o["action"] == c.Action && o["target"] == c.Target {
				x = o
			}
		}
		x["action"], x["target"] = c.Action, c.Target
		if c.Confidence != nil {
			x["success_rate"] = *c.Confidence
		}
		out[i] = x
	}
	return out
}
