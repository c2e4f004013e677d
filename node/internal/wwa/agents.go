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
)

func (f *face) agents() []ops.Operation {
	return []ops.Operation{
		path("POST", "/agents/register", ops.Work, f.registers),
		path("POST", "/peers/announce", ops.Work, f.registers),
		path("GET", "/agents", ops.Look, f.finds),
		path("GET", "/agents/{id}", ops.Look, func(ctx context.Context, r *ops.Request, _ none) (any, error) {
			a, err := f.Agent(ctx, r.Path("id"))
			if err != nil {
				return nil, err
			}
			return manifestOf(&a), nil
		}),
		path("DELETE", "/agents/{id}", ops.Work, func(ctx context.Context, r *ops.Request, _ none) (any, error) {
			return nil, f.Deregister(ctx, r.Path("id"))
		}).Ending(),
		path("POST", "/agents/{id}/heartbeat", ops.Work, func(ctx context.Context, r *ops.Request, body []byte) (any, error) {
			return f.beats(ctx, r.Path("id"), body)
		}),
		path("POST", "/heartbeat", ops.Work, f.saysOfItself),
		path("GET", "/peers", ops.Look, f.peers),
	}
}

// registers enters a manifest, and how the agent says it is.
func (f *face) registers(ctx context.Context, _ *ops.Request, body []byte) (any, error) {
	m, err := ops.PublishedManifest(body)
	if err != nil {
		return nil, err
	}
	a, err := f.Register(ctx, m)
	if err != nil {
		return nil, err
	}
	if h, err := ops.PublishedHeartbeat(m.Metadata); err == nil && h != (api.Heartbeat{}) && h != (api.Heartbeat{State: api.AgentHealthy}) {
		if _, err := f.Heartbeat(ctx, m.AgentID, h); err != nil {
			return nil, err
		}
	}
	return created(object{"agent_id": a.AgentID, "status": "active", "registered_at": a.RegisteredAt}), nil
}

func (f *face) beats(ctx context.Context, id string, body []byte) (any, error) {
	h, err := ops.PublishedHeartbeat(body)
	if err != nil {
		return nil, err
	}
	ack, err := f.Heartbeat(ctx, id, h)
	return object{"agent_id": ack.AgentID, "status": ack.State, "interval_seconds": ack.IntervalSeconds, "timestamp": time.Now().UTC().Truncate(time.Second)}, err
}

// saysOfItself is a heartbeat whose body names the agent, or its header.
func (f *face) saysOfItself(ctx context.Context, _ *ops.Request, body []byte) (any, error) {
	var who struct {
		AgentID string `json:"agent_id"`
	}
	if e := ops.Taken(body, &who); e != nil {
		return nil, e
	}
	if c := api.CallerOf(ctx); who.AgentID == "" && c.Known == api.KnownClaim {
		who.AgentID = c.Name
	}
	if who.AgentID == "" {
		return nil, problem.AgentIDMissing("the heartbeat names no agent_id")
	}
	return f.beats(ctx, who.AgentID, body)
}

// finds lists agents, best first when an action is asked for.
func (f *face) finds(ctx context.Context, r *ops.Request, _ none) (any, error) {
	page, err := f.Agents(ctx, api.AgentFilter{Action: r.Query.Get("action"), Target: r.Query.Get("target"), FleetID: r.Query.Get("fleet_id"), Limit: api.DefaultPage, Cursor: r.Query.Get("cursor")})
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

// peers lists who can do something, as agents that speak to one another ask for it.
func (f *face) peers(ctx context.Context, r *ops.Request, _ none) (any, error) {
	action, target, _ := strings.Cut(r.Query.Get("capability"), ":")
	page, err := f.Agents(ctx, api.AgentFilter{Action: action, Target: target, Limit: api.MaxPage})
	if err != nil {
		return nil, err
	}
	list := make([]object, len(page.Agents))
	for i := range list {
		a := &page.Agents[i]
		list[i] = object{"agent_id": a.AgentID, "capabilities": namesOf(a.Capabilities), "availability": stateOf(a), "load": a.Load}
	}
	return list, nil
}

// stateOf is how an agent is, in the published words.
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

// claimsIdentity says that a manifest has a signature. Nothing published says what it
// covers, so it is the agent's claim, whatever else the manifest says of it.
func claimsIdentity(m object) bool {
	of, _ := m["identity"].(map[string]any)
	return m["identity_sig"] != nil || of["identity_sig"] != nil || m["identity_verified"] != nil
}

// manifestOf is an agent's manifest as it was registered, with what the cluster knows of
// how it is.
func manifestOf(a *api.Agent) object {
	m := object{}
	if json.Unmarshal(a.Metadata, &m) != nil || m["manifest_version"] == nil && m["agent_id"] == nil { // it came in the node's own shape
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
	status := inner(m, "status")
	maps.Copy(status, object{"state": stateOf(a), "load": a.Load, "current_tasks": a.CurrentTasks, "max_tasks": a.MaxTasks, "last_heartbeat": a.LastHeartbeat,
		"uptime_seconds": int(time.Since(a.RegisteredAt).Seconds()), "trust_score": a.Score})
	maps.Copy(inner(m, "metrics"), object{"tasks_completed": a.Completed, "tasks_failed": a.Failed + a.Lost})
	if a.Rank != nil {
		m["rank"] = a.Rank
	}
	return m
}

// inner is an object within m, made if there is none.
func inner(m object, name string) object {
	x, ok := m[name].(object)
	if !ok {
		x = object{}
		m[name] = x
	}
	return x
}

// capabilitiesOf shows capabilities, each with all that was said of it.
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

func namesOf(caps []api.Capability) []string {
	out := make([]string, len(caps))
	for i, c := range caps {
		out[i] = c.Action + ":" + c.Target
	}
	return out
}
