package eligibility

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/sched"
)

// autonomy restricts a fleet's unapproved tasks to agents with a minimum trust tier. Such a task is queued in
// a scheduler class that is tagged with the tier (a guard; see [sched.Guarded]). Agents that meet the tier
// get a copy of their capabilities with the same tag. The scheduler, work stealing and peers thus need no
// special handling. If no fleet uses autonomy, the cost is one atomic load per lease.
type autonomy struct {
	of atomic.Pointer[requirements] // nil if no fleet has requirements
	mu struct {
		sync.Mutex
		scores map[string]scored // cached trust scores of local agents
	}
}

type scored struct {
	score float64
	until time.Time
}

// guards lists the trust tiers that a fleet can require. A guard value is a 1-based index into this list.
var guards = []struct {
	level string
	score float64
}{{api.LevelLearning, api.LearningScore}, {api.LevelReliable, api.ReliableScore}, {api.LevelTrusted, api.TrustedScore}}

const (
	scoreFresh = 5 * time.Second // cache lifetime of an agent's score
	thousand   = 1000            // scores in the ledger are in thousandths
)

// reloadRequirements reloads the fleet requirements from the control shard.
func (n *Service) reloadRequirements() {
	of := n.currentRequirements()
	if n.autonomy.of.Swap(of) == nil && of == nil {
		return
	}
	n.notify(true)
}

// autoApprovalChanged runs after a fleet record changes. Auto-approved tasks need no trust tier.
func (n *Service) autoApprovalChanged() {
	if of := n.autonomy.of.Load(); of != nil && len(of.trust) > 0 {
		n.notify(true)
	}
}

func (n *Service) currentRequirements() (of *requirements) {
	n.Control.View(func(c *control.Control) { of = requirementsOf(c, n.LedgerMillis()) })
	return of
}

// ExpireRequirements drops expired fleet requirements. A concurrent update takes precedence.
func (n *Service) ExpireRequirements() {
	was := n.autonomy.of.Load()
	if was == nil || was.until == 0 || n.LedgerMillis() < was.until {
		return
	}
	if of := n.currentRequirements(); n.autonomy.of.CompareAndSwap(was, of) {
		n.notify(true)
	}
}

// ClassFor returns a task's scheduling class.
func (n *Service) ClassFor(b *task.Brief) string {
	if n.fleets.PauseOf(b) != nil {
		return pausedClass
	}
	if IsCarrier(b.Capability) {
		return sched.Guarded(carrierGuard, n.ScopedCapability(b))
	}
	of := n.autonomy.of.Load()
	if of == nil {
		return n.ScopedCapability(b)
	}
	if agent := of.onlyOf(b.Fleet); agent != "" {
		if n.fleets.IsClosed(b.Fleet) {
			return sched.Exclusive(onlyClass(agent), b.Fleet)
		}
		return onlyClass(agent)
	}
	need := of.required(b.Fleet, b.Capability)
	g := guardOf(0, need.tier)
	if t := of.trustOf(b.Fleet); t != 0 && !b.Approved && !n.Approves(b.Fleet, b.Capability) {
		if g |= t; of.resultsOf(b.Fleet) > 0 {
			return provenClass(g, of.resultsOf(b.Fleet), &need, n.ScopedCapability(b))
		}
	}
	if g == 0 {
		return n.ScopedCapability(b)
	}
	return sched.Labeled(g, need.labels(), n.ScopedCapability(b))
}

// Capabilities returns what an agent with the capabilities caps offers to the scheduler. They match the classes
// of the tasks that it may take. pool is the fleet that it is dedicated to, or "".
func (n *Service) Capabilities(ctx context.Context, pool, agent string, caps []string) []string {
	return n.within(pool, agent, withCarriers(n.trusted(ctx, agent, caps), agent, caps))
}

// trusted returns caps plus a guarded copy of them for each requirement that the agent meets.
func (n *Service) trusted(ctx context.Context, agent string, caps []string) []string {
	of := n.autonomy.of.Load()
	if of == nil {
		return caps
	}
	score, offers, out := 0.0, n.certifiedOffers(of, agent, caps), slices.Clone(caps)
	if len(of.trust) > 0 {
		score = n.scoreOf(ctx, agent)
	}
	for _, g := range of.guards {
		if trust, needs := guardParts(g); trust == 0 || score >= guards[trust-1].score {
			out = appendGuarded(out, g, needs, offers)
		}
	}
	out = append(out, n.proven(of, agent, out)...)
	if of.alone[agent] {
		out = append(out, onlyClass(agent))
	}
	return out
}

// scoreOf returns an agent's cached trust score from the control leader, or 0 if none is available.
func (n *Service) scoreOf(ctx context.Context, agent string) float64 {
	a := &n.autonomy
	a.mu.Lock()
	x, known := a.mu.scores[agent]
	a.mu.Unlock()
	if now := n.Cfg.Now(); known && now.Before(x.until) {
		return x.score
	}
	if is, err := n.readAgent(context.WithoutCancel(ctx), agent); err == nil {
		x.score = max(n.scores.Judge([]api.Agent{is})[0].Score, n.scores.PeakScore(agent))
	}
	x.until = n.Cfg.Now().Add(scoreFresh)
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.mu.scores == nil || len(a.mu.scores) >= lease.MaxAgents {
		a.mu.scores = map[string]scored{} // most entries are for departed agents
	}
	a.mu.scores[agent] = x
	return x.score
}

// Distrusts returns why an agent may not take a fleet's unapproved task, or "" if it may.
func (n *Service) Distrusts(ctx context.Context, fleet, capability, agent string) string {
	of := n.autonomy.of.Load()
	g := of.trustOf(fleet)
	if g == 0 || n.Approves(fleet, capability) {
		return ""
	}
	if why := n.unproven(of, fleet, capability, agent); why != "" {
		return why
	}
	if n.scoreOf(ctx, agent) >= guards[g-1].score {
		return n.Suspended(capability, agent)
	}
	return "is not " + guards[g-1].level + ": fleet " + fleet + " assigns it only tasks that a person approved"
}

// AutonomyOf returns the trust tier that a fleet requires, or "" if it requires none.
func (n *Service) AutonomyOf(fleet string) string {
	if g := n.autonomy.of.Load().trustOf(fleet); g != 0 {
		return guards[g-1].level
	}
	return ""
}

type autonomyRequest struct {
	Fleet string `json:"fleet"`
}

// Autonomy returns the minimum trust tier for a fleet's unapproved tasks.
func (n *Service) Autonomy(ctx context.Context, fleet string) (api.Autonomy, error) {
	return route.Read(ctx, n.Router, spec.ControlShard, route.MethodAutonomy, autonomyRequest{fleet}, n.autonomyHere)
}

func (n *Service) autonomyHere(ctx context.Context, q autonomyRequest) (api.Autonomy, error) {
	out := api.Autonomy{FleetID: q.Fleet}
	if err := n.Barrier(ctx, spec.ControlShard); err != nil {
		return out, err
	}
	n.Control.View(func(c *control.Control) {
		for _, x := range c.Autonomies() {
			if x.Fleet != q.Fleet && (x.Fleet != control.EveryFleet || out.Tier != "") {
				continue
			}
			for _, g := range guards {
				if float64(x.Score) >= g.score*thousand {
					out.Tier = g.level
				}
			}
			if out.MinEvidence = int(x.MinEvidence); x.Fleet == q.Fleet {
				out.By, out.SetAt = x.By, spec.TimePtr(x.SetMillis)
			}
		}
	})
	return out, nil
}

// changeAutonomy is like SetAutonomy, but keeps a fleet's admin from weakening the cluster's setting.
func (n *Service) changeAutonomy(ctx context.Context, a api.Autonomy, remove bool) (api.Autonomy, error) {
	of := n.autonomy.of.Load()
	least := of.trustOf(control.EveryFleet)
	c := fleet.Change{Setting: &control.FleetAutonomy{Fleet: a.FleetID}, Remove: remove, MeetsDefault: true}
	for i, g := range guards {
		if g.level == a.Tier {
			c.MeetsDefault = i+1 >= int(least) && a.MinEvidence >= of.resultsOf(control.EveryFleet)
		}
	}
	err := n.fleets.Change(ctx, c, func() (err error) {
		a, err = n.SetAutonomy(ctx, a, remove)
		return err
	})
	return a, err
}

// SetAutonomy sets a fleet's required trust tier, or restores the default if remove is true.
func (n *Service) SetAutonomy(ctx context.Context, a api.Autonomy, remove bool) (api.Autonomy, error) {
	a.SetAt = nil
	if e := cmp.Or(spec.CheckBy(a.By), spec.CheckNames("fleet_id", a.FleetID), spec.CheckText("fleet_id", a.FleetID)); e != nil {
		return a, e
	}
	c := &control.FleetAutonomy{Fleet: a.FleetID, Remove: remove, By: a.By}
	var names []string
	for _, g := range guards {
		if names = append(names, g.level); g.level == a.Tier {
			c.Score = uint32(g.score * thousand)
		}
	}
	if c.Score == 0 && !remove {
		return a, problem.UnknownTier(a.Tier, names)
	}
	if err := n.Upgraded(ctx, "autonomy"); err != nil {
		return a, err
	}
	var cmd ledger.Command = c
	if a.MinEvidence != 0 && !remove {
		if a.MinEvidence < 0 || a.MinEvidence > control.MaxMinEvidence {
			return a, problem.BadParameter.Errorf("min_evidence %d must be between 0 and %d", a.MinEvidence, control.MaxMinEvidence)
		}
		if err := n.RequireFormat(ctx, ledger.Format3, "min_evidence"); err != nil {
			return a, err
		}
		cmd = &control.FleetAutonomyEvidence{Fleet: c.Fleet, Score: c.Score, MinEvidence: uint32(a.MinEvidence), By: c.By}
	}
	err := n.CommitControl(ctx, cmd, func(o ledger.Outcome) *api.Error { return problem.BadParameter.Errorf("%s", o.Detail) })
	if err == nil {
		n.Propagate(ctx)
	}
	return a, err
}

// pausedClass is the class of paused tasks. No agent has an empty ID.
var pausedClass = onlyClass("")
