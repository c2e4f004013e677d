package directory

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// agentsRequest reads agents from the control leader, the only node that knows when each was last
// seen.
type agentsRequest struct {
	ID     string          `json:"id,omitempty"`
	Filter api.AgentFilter `json:"filter"`
}

// Agent returns one agent.
func (n *Directory) Agent(ctx context.Context, id string) (api.Agent, error) {
	as, err := route.Read(ctx, n.Router, spec.ControlShard, route.MethodAgents, agentsRequest{ID: id}, n.agentsHere)
	if err != nil {
		return api.Agent{}, err
	}
	if len(as) == 0 {
		return api.Agent{}, problem.NoAgent(id)
	}
	return as[0], nil
}

// Agents lists agents in ID order, or by rank if the filter names an action.
func (n *Directory) Agents(ctx context.Context, f api.AgentFilter) (api.AgentPage, error) {
	page := api.AgentPage{Agents: []api.Agent{}}
	limit, err := problem.PageLimit(f.Limit)
	if err != nil {
		return page, err
	}
	f.State = strings.ToLower(f.State)
	if states := []string{"", api.AgentHealthy, api.AgentDraining, api.AgentUnresponsive, api.AgentOffline}; !slices.Contains(states, f.State) {
		return page, problem.UnknownAgentState(f.State, states[1:])
	}
	cur, err := problem.OpenCursor(n.CursorKey, "agents", f.Cursor)
	if err != nil {
		return page, err
	}
	a, err := n.agentPage(ctx, agentPageRequest{Filter: f, From: int(cur.Seq), Limit: limit})
	if err != nil {
		return page, err
	}
	page.Count, page.Recommended = a.Count, a.Recommended
	page.Agents = append(page.Agents, a.Agents...)
	if to := int(cur.Seq) + len(a.Agents); to < a.Count {
		page.NextCursor = problem.Cursor{Kind: "agents", Seq: uint64(to)}.Seal(n.CursorKey)
	}
	return page, nil
}

func (n *Directory) agentsHere(ctx context.Context, q agentsRequest) ([]api.Agent, error) {
	if err := n.Barrier(ctx, spec.ControlShard); err != nil {
		return nil, err
	}
	out := []api.Agent{}
	var bad error
	n.Control.View(func(c *control.Control) {
		add := func(a control.Agent) {
			x, err := n.renderAgent(&a)
			if err != nil {
				bad = err
				return
			}
			if f := q.Filter; (f.State == "" || f.State == x.State) && (f.FleetID == "" || f.FleetID == x.FleetID) &&
				(f.Action == "" && f.Target == "" || MatchesQuery(a.Capabilities, f.Action, f.Target)) {
				out = append(out, x)
			}
		}
		if q.ID != "" {
			if a, ok := c.Agent(q.ID); ok {
				if add(a); len(out) > 0 {
					out[0].AgentVersion = control.AgentVersion(a.Manifest)
				}
			}
			return
		}
		for _, a := range c.Agents() {
			add(a)
		}
	})
	if bad != nil {
		return nil, problem.Internal(bad)
	}
	n.scores.Rate(out)
	return out, nil
}

// MatchesQuery is like [CanDo], but ignores letter case. It answers searches; scheduling compares exactly.
func MatchesQuery(caps []control.CapabilitySpec, action, target string) bool {
	matches := func(declared, asked string) bool {
		return asked == "" || declared == "*" || strings.EqualFold(declared, asked)
	}
	return slices.ContainsFunc(caps, func(c control.CapabilitySpec) bool { return matches(c.Action, action) && matches(c.Target, target) })
}

// CanDo reports whether one of caps covers action and target. An empty argument matches everything.
func CanDo(caps []control.CapabilitySpec, action, target string) bool {
	for _, c := range caps {
		if (action == "" || c.Action == action || c.Action == "*") && (target == "" || c.Target == target || c.Target == "*") {
			return true
		}
	}
	return false
}

func (n *Directory) renderAgent(a *control.Agent) (api.Agent, error) {
	state, reason := n.Tracker.ShownState(a)
	x := api.Agent{State: state.String(), StateReason: reason, RegisteredAt: spec.TimeOf(a.RegisteredMillis), LastHeartbeat: spec.TimePtr(a.ContactMillis)}
	if err := json.Unmarshal(text.Within(a.Manifest), &x.Manifest); err != nil {
		return x, fmt.Errorf("manifest of agent %s: %w", a.ID, err)
	}
	n.Tracker.describe(&x, declared(x.Capabilities))
	n.describeAbandoned(&x, a)
	x.MeasuredBy = n.ID.NodeID
	if x.State == api.AgentHealthy {
		for _, c := range a.Capabilities {
			x.Available = append(x.Available, c.Action+":"+c.Target)
		}
	}
	return x, nil
}

// Local reads an agent from the local replica.
func (n *Directory) Local(id string) (a control.Agent, ok bool) {
	n.Control.View(func(c *control.Control) { a, ok = c.Agent(id) })
	return a, ok
}

// AwaitLocal reads an agent from the local replica. If only the leader has the agent, it waits for
// replication.
func (n *Directory) AwaitLocal(ctx context.Context, id string) (control.Agent, error) {
	a, ok := n.Local(id)
	if ok {
		return a, nil
	}
	ctx, cancel := n.WithCallTimeout(ctx)
	defer cancel()
	if _, err := n.Agent(ctx, id); err != nil {
		return a, err
	}
	for ctx.Err() == nil { // the agent is registered, but the local replica lacks it
		if a, ok = n.Local(id); ok {
			return a, nil
		}
		if !n.Pause(ctx, nil) {
			break
		}
	}
	return a, problem.NotThereYet.Errorf("agent %s is registered, but this node has not caught up with the control shard", id)
}

// PriorOf returns the success rate assumed for an agent over all its capabilities, before it is measured: the mean
// of the rates in its manifest.
func PriorOf(caps []control.CapabilitySpec) float64 {
	return meanRate(len(caps), func(i int) float64 { return float64(caps[i].ConfidenceMillis) / 1000 })
}

// undeclared is the success rate assumed when a manifest declares none.
const undeclared = 0.5

func meanRate(n int, rate func(int) float64) float64 {
	if n == 0 {
		return undeclared
	}
	sum := 0.0
	for i := range n {
		sum += rate(i)
	}
	return sum / float64(n)
}

// declared is like PriorOf, but takes capabilities in their API form.
func declared(caps []api.Capability) float64 {
	return meanRate(len(caps), func(i int) float64 {
		if caps[i].Confidence == nil {
			return undeclared
		}
		return *caps[i].Confidence
	})
}
