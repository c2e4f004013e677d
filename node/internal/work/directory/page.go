package directory

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/peer"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/policy/trust"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// agentPageRequest asks the control leader for one page of agents. The full list of a large fleet
// would exceed the peer response limit.
type agentPageRequest struct {
	Filter api.AgentFilter `json:"filter"` // without cursor and limit
	Tier   string          `json:"tier,omitempty"`
	From   int             `json:"from,omitempty"` // number of agents to skip
	Limit  int             `json:"limit"`
	Fleet  string          `json:"fleet,omitempty"`  // the fleet that the caller is restricted to
	Hidden []string        `json:"hidden,omitempty"` // the fleets that are hidden from the caller
}

// sees reports whether the caller of the request may see an agent with the given home.
func (q *agentPageRequest) sees(home ops.Home) bool {
	c := api.Caller{Fleet: q.Fleet}.Hiding(func() []string { return q.Hidden })
	return home.VisibleTo(&c)
}

type agentPageResponse struct {
	Agents      []api.Agent `json:"agents"`
	Count       int         `json:"count"` // total across all pages
	Recommended string      `json:"recommended,omitempty"`
}

// agentPage returns a page of the agents that the caller may see, in ID order, or by rank if the filter names an action.
func (n *Directory) agentPage(ctx context.Context, q agentPageRequest) (agentPageResponse, error) {
	q.Filter.Cursor, q.Filter.Limit = "", 0
	c := api.CallerOf(ctx)
	if q.Fleet, q.Hidden = c.Fleet, c.Hidden(); c.Confined() {
		if err := n.RequireFormat(ctx, ledger.Format3, "listing a fleet's agents"); err != nil { // an older leader would list all
			return agentPageResponse{}, err
		}
	}
	a, err := route.Read(ctx, n.Router, spec.ControlShard, route.MethodAgentPage, q, n.agentPageHere)
	var refused *peer.RemoteError // older releases can only return the full list
	if !errors.As(err, &refused) {
		return a, err
	}
	all, err := route.Read(ctx, n.Router, spec.ControlShard, route.MethodAgents, agentsRequest{Filter: q.Filter}, n.agentsHere)
	return q.cut(all, &n.weights), err
}

// outline holds only the fields of an agent that sorting and paging need. Decoding the full manifests of
// 13,000 agents would take most of a second.
type outline struct {
	at    int // index among the stored agents
	well  bool
	score float64
}

func (n *Directory) agentPageHere(ctx context.Context, q agentPageRequest) (agentPageResponse, error) {
	if err := n.Barrier(ctx, spec.ControlShard); err != nil {
		return agentPageResponse{}, err
	}
	p := agentPageResponse{Agents: []api.Agent{}}
	ranked := q.Filter.Action != ""
	var page []control.Agent
	n.Control.View(func(c *control.Control) { // ranks in place to avoid copying every agent
		var scorer *trust.Scorer
		if q.Tier != "" || ranked {
			scorer = n.scores.Scorer(c)
		}
		each := c.EachAgent
		if q.Fleet != "" || len(q.Hidden) > 0 {
			each = func(fn func(int, *control.Agent)) {
				c.EachAgent(func(i int, a *control.Agent) {
					if q.sees(n.fleets.HomeOf(a)) {
						fn(i, a)
					}
				})
			}
		}
		all := n.Tracker.outlines(each, scorer, &q, &n.weights)
		if p.Count = len(all); ranked {
			all = best(all, max(q.From, 0)+max(q.Limit, 1))
			if len(all) > 0 && all[0].well {
				p.Recommended = c.AgentAt(all[0].at).ID
			}
		}
		size := 0
		for _, o := range cut(all, q.From, q.Limit) {
			a := c.AgentAt(o.at)
			if size += len(a.Manifest); len(page) > 0 && size > route.PageBytes {
				break
			}
			page = append(page, a)
		}
	})
	for i := range page {
		x, err := n.renderAgent(&page[i])
		if err != nil {
			return agentPageResponse{}, problem.Internal(err)
		}
		p.Agents = append(p.Agents, x)
	}
	n.scores.Rate(p.Agents)
	for i := 0; ranked && i < len(page); i++ {
		x := &p.Agents[i]
		x.Rank = explain(x, forecastFor(n.Tracker.record(x.AgentID), page[i].Capabilities, &q.Filter, q.Filter.Action+":"+q.Filter.Target), &n.weights)
	}
	return p, nil
}

// best returns at least the top n outlines, best first.
func best(all []outline, n int) []outline {
	order := func(a, b outline) int { return cmp.Or(cmp.Compare(b.score, a.score), cmp.Compare(a.at, b.at)) }
	if n > bestAtOnce || n >= len(all) {
		slices.SortFunc(all, order)
		return all
	}
	top := make([]outline, 0, n+1) // stays small, so insertion is cheap
	for _, o := range all {
		if len(top) == n && order(top[n-1], o) <= 0 {
			continue
		}
		i, _ := slices.BinarySearchFunc(top, o, order)
		if top = slices.Insert(top, i, o); len(top) > n {
			top = top[:n]
		}
	}
	return top
}

// bestAtOnce is the largest n for which best avoids a full sort.
const bestAtOnce = 128

// cut returns up to limit elements, starting at the given index.
func cut[T any](all []T, from, limit int) []T {
	all = all[min(max(from, 0), len(all)):]
	return all[:min(max(limit, 0), len(all))]
}

// outlines returns the agents that match q, without their manifests.
func (r *Tracker) outlines(each func(func(i int, a *control.Agent)), scorer *trust.Scorer, q *agentPageRequest, w *lease.RankWeights) (all []outline) {
	f := &q.Filter
	var fleet []byte
	if f.FleetID != "" {
		fleet, _ = json.Marshal(f.FleetID) // a string always marshals
	}
	now, capability := r.now()+r.ahead(), f.Action+":"+f.Target
	r.mu.Lock()
	defer r.mu.Unlock()
	all = make([]outline, 0, len(r.mu.view))
	each(func(i int, a *control.Agent) {
		if (f.Action != "" || f.Target != "") && !MatchesQuery(a.Capabilities, f.Action, f.Target) || fleet != nil && !ofFleet(a.Manifest, fleet, f.FleetID) {
			return
		}
		tally, record := r.tallies.Standing(a.ID, now)
		state, _ := r.ShownState(a)
		l := r.snapshot(a.ID, state.String(), tally)
		if f.State != "" && f.State != l.state || q.Tier != "" && !scorer.InTier(q.Tier, a.ID) {
			return
		}
		o := outline{at: i, well: l.state == api.AgentHealthy}
		if f.Action != "" {
			l.trust = scorer.Score(a.ID)
			o.score = l.score(l.rated(forecastFor(record, a.Capabilities, f, capability), int(a.MaxTasks)), w)
		}
		all = append(all, o)
	})
	return all
}

// ofFleet reports whether a manifest belongs to a fleet. The name argument is the JSON-encoded fleet ID;
// searching the raw bytes for it first avoids decoding most manifests.
func ofFleet(manifest, name []byte, fleet string) bool {
	var m struct {
		FleetID string `json:"fleet_id"`
	}
	return bytes.Contains(manifest, name) && json.Unmarshal(manifest, &m) == nil && m.FleetID == fleet
}

// These penalties are subtracted from scores, so that healthy, available agents rank first.
const (
	unhealthyPenalty = 10
	busyPenalty      = 1
	degradedPenalty  = 0.5
)

// agentSnapshot is a snapshot of an agent's statistics, load and state.
type agentSnapshot struct {
	trust.Tally
	load, trust float64
	current     int
	state, says string
}

// snapshot returns a snapshot of an agent with the given replicated state. Call with the lock held.
func (r *Tracker) snapshot(id, state string, tally trust.Tally) agentSnapshot {
	l := agentSnapshot{Tally: tally, state: state}
	if v := r.mu.view[id]; v != nil {
		l.load, l.current, l.says = v.load, v.current, v.says
		if v.backoffReason != "" && state == api.AgentHealthy {
			l.state = api.AgentDraining
		}
	}
	return l
}

func snapshotOf(a *api.Agent) agentSnapshot {
	return agentSnapshot{Tally: trust.TallyOf(a), load: a.Load, trust: a.Score, current: a.CurrentTasks, state: a.State, says: a.Says}
}

// forecastFor returns an agent's expected success at the filter's capability. Without a target, it rests on the
// results for all targets of the action.
func forecastFor(r *trust.Record, caps []control.CapabilitySpec, f *api.AgentFilter, capability string) trust.Forecast {
	i := slices.IndexFunc(caps, func(c control.CapabilitySpec) bool { return c.Action == f.Action && c.Target == f.Target })
	if i < 0 {
		i = slices.IndexFunc(caps, func(c control.CapabilitySpec) bool {
			return strings.EqualFold(c.Action, f.Action) && strings.EqualFold(c.Target, f.Target)
		})
	}
	exact := i >= 0
	for k := 0; i < 0 && k < len(caps); k++ {
		if MatchesQuery(caps[k:k+1], f.Action, f.Target) {
			i = k
		}
	}
	prior := undeclared
	action, target := f.Action, f.Target
	if i >= 0 {
		prior = float64(caps[i].ConfidenceMillis) / 1000
		action = asDeclared(action, caps[i].Action)
		target = asDeclared(target, caps[i].Target)
	}
	if target == "" {
		return r.ActionForecast(action, prior)
	}
	if action != f.Action || target != f.Target {
		capability = action + ":" + target
	}
	return r.Forecast(capability, prior, !exact)
}

// asDeclared returns a word of a query in the letter case of the manifest, under which results are recorded.
func asDeclared(asked, declared string) string {
	if strings.EqualFold(asked, declared) {
		return declared
	}
	return asked
}

func (l *agentSnapshot) rated(f trust.Forecast, maxTasks int) lease.RankInputs {
	s := lease.RankInputs{Success: f.Success, SuccessBonus: float32(f.Bonus), Good: float32(f.Good), Bad: float32(f.Bad),
		Load: l.load, Trust: l.trust, TrustBonus: float32(l.ScoreBonus(l.trust))}
	if maxTasks > 0 {
		s.Load = max(s.Load, min(1, float64(l.current)/float64(maxTasks)))
	}
	return s
}

// score returns the agent's ranking score under the scheduler's weights, minus state penalties.
func (l *agentSnapshot) score(s lease.RankInputs, w *lease.RankWeights) float64 {
	score := w.Score(s)
	switch {
	case l.state != api.AgentHealthy:
		score -= unhealthyPenalty
	case l.says == api.AgentBusy:
		score -= busyPenalty
	case l.says == api.AgentDegraded:
		score -= degradedPenalty
	}
	return score
}

// scoreOf ranks an agent by the counts that an older release returns.
func scoreOf(a *api.Agent, w *lease.RankWeights) float64 {
	l := snapshotOf(a)
	return l.score(l.rated(trust.Forecast{Success: l.Weights().Success(declared(a.Capabilities))}, a.MaxTasks), w)
}

// explain returns an agent's rank with the reasons for it.
func explain(a *api.Agent, f trust.Forecast, w *lease.RankWeights) *api.Rank {
	l := snapshotOf(a)
	s := l.rated(f, a.MaxTasks)
	r := &api.Rank{Score: l.score(s, w), Success: s.Success, Load: s.Load, Trust: s.Trust, Good: f.Good, Bad: f.Bad}
	r.Bonus = w.Success*float64(s.SuccessBonus) + w.Trust*float64(s.TrustBonus)
	r.Why = fmt.Sprintf("%g × success %.2f + %g × trust %.2f - %g × load %.2f + %.2f for uncertainty", w.Success, s.Success, w.Trust, s.Trust, w.Load, s.Load, r.Bonus)
	switch {
	case a.State != api.AgentHealthy:
		r.Why += "; ranked below all healthy agents because it is " + a.State
	case a.Says != "":
		r.Why += "; ranked lower because it reports being " + a.Says
	}
	if f.Total() == 0 {
		r.Why += "; no attempts yet, so the success rate comes from its manifest"
	} else {
		r.Why += "; " + s.Evidence()
	}
	return r
}

// cut builds the requested page from the full list that an older release returns.
func (q *agentPageRequest) cut(all []api.Agent, w *lease.RankWeights) agentPageResponse {
	if q.Tier != "" {
		all = slices.DeleteFunc(all, func(a api.Agent) bool { return !trust.InTier(q.Tier, &a) })
	}
	p := agentPageResponse{Count: len(all)}
	if q.Filter.Action != "" {
		slices.SortStableFunc(all, func(a, b api.Agent) int { return cmp.Compare(scoreOf(&b, w), scoreOf(&a, w)) })
		if len(all) > 0 && all[0].State == api.AgentHealthy {
			p.Recommended = all[0].AgentID
		}
	}
	p.Agents = cut(all, q.From, q.Limit)
	return p
}
