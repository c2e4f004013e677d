package agents

import (
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/policy/rules"
	"github.com/quorate/quorate/node/internal/policy/trust"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// Agents manages the cluster's agents and dispatches tasks to those on this node.
type Agents struct {
	*route.Router
	rules  *rules.Rules
	tasks  *tasks.Tasks
	scores *trust.Service

	fleets  *fleet.Service
	tenants *ops.Tenants
	// ClaimID records the fleet, if any, that owns the ID of an agent that is about to register.
	ClaimID func(ctx context.Context, agent, fleet string) error
	// KeyVersion hides the command digest in a manifest that is about to be registered.
	KeyVersion func(ctx context.Context, m *api.Manifest) error

	Holds       *lease.Holdings
	Tracker     *tracker // liveness and statistics
	Ranker      *ranker  // ranking
	AgentSlots  agentSlots
	parked      parkedAgents
	prefetchers prefetchers

	Sessions *sessions    // open agent connections
	Turns    sessionOrder // orders an agent's sessions for fencing

	// Load balancing between nodes: work stealing, remote assignment and recalls.
	Stealer    *stealer
	RemoteIdle *remoteIdle
	Depths     *depths
	recalls    recalls
	Counts     stealCounts
	samples    sampler
	router     router
	rejections rejections

	claimBatches *route.Batcher[lease.RenewRequest, claimResult] // by shard

	lanes lanes
	keys  keyOwners

	witnesses witnesses
	autonomy  autonomy
	scopes    scopes
	overview  overview

	// AttachPitfalls attaches known pitfalls from similar tasks to leases.
	AttachPitfalls func(agent string, leases []api.Lease)
	// Handoffs holds callbacks into the handoff service. Its Look function finds pending offers for an agent
	// that is new on this node. Accept accepts an offer and reports whether the agent got the task.
	Handoffs struct {
		Look   func(agent string)
		Accept func(ctx context.Context, agent, handoff string) (g lease.Grant, ok bool)
	}
}

// New returns an Agents that ranks agents with the given weights.
func New(r *route.Router, decide *rules.Rules, t *tasks.Tasks, scores *trust.Service, tenants *ops.Tenants, weights lease.RankWeights) *Agents {
	n := &Agents{AttachPitfalls: func(string, []api.Lease) {}, Router: r, rules: decide, tasks: t, scores: scores, fleets: decide.Fleets, tenants: tenants, Holds: lease.NewHoldings(r.Cfg.Now), Tracker: newTracker(r.NowMillis),
		Sessions: newSessions(r.Cfg.Now), Stealer: newStealer(), RemoteIdle: newRemoteIdle(), Depths: newDepths()}
	n.Holds.Rested = n.Stealer.parked
	n.Tracker.ahead, n.Tracker.tallies = r.Cfg.Clock.Ahead.Load, scores.Tallies
	scores.Changed = n.evidenceChanged
	n.Ranker = &ranker{weights: weights, view: n.viewAgents, serves: n.fleets.Serves, now: n.NowMillis}
	n.AgentSlots.Of = map[string]*agentSlot{}
	n.Turns.clock = r.Cfg.Now
	n.witnesses.wake, n.lanes.wake = make(chan struct{}, 1), make(chan struct{}, 1)
	t.MarkAgentAlive, t.RenewActionLease, t.AutonomyOf = n.Tracker.seen, n.Renew, n.AutonomyOf
	decide.RequiresApproval = func(fleet, capability, agent string) bool { return n.Distrusts(n.Ctx, fleet, capability, agent) != "" }
	decide.IsTestFleet = func(fleet string) bool { return n.autonomy.of.Load().onlyOf(fleet) != "" }
	decide.Requirements = func(fleet, capability string) (ledger.Tier, string) {
		return n.Needs(fleet, capability), n.AutonomyOf(fleet)
	}
	decide.CheckCertificate = func(fleet, capability, agent string) *api.Error {
		if only := n.autonomy.of.Load().onlyOf(fleet); only != "" && only != agent {
			return problem.NotTheAgent.Errorf("fleet %s is restricted to agent %s; agent %s is not allowed", fleet, only, agent)
		}
		if what, remedy := n.Lacks(fleet, capability, agent); what != "" {
			return problem.NotCertified.Errorf("agent %s %s", agent, what).WithHint("%s", remedy)
		}
		return nil
	}
	n.claimBatches = route.NewBatcher(r, lease.MaxRenewals, n.claims)
	n.registerHandlers()
	r.Control.Watch(ledger.TableAutonomies, n.AutonomyChanged)
	r.Control.Watch(ledger.TableDemands, n.AutonomyChanged)
	r.Control.Watch(ledger.TableDocuments, n.blueprintsChanged)
	r.Control.Watch(ledger.TableFormat, n.scanDedicated) // also runs when the replica is loaded
	n.scopes.mu.dedicated, tenants.Serves = map[string]bool{}, n.Serves
	tenants.HeldByPool = n.heldByPool
	n.fleets.Watch(n.updateScopes)
	n.fleets.Watch(n.autoApprovalChanged)
	return n
}

// Run starts the background loops for dispatch, lease renewal and liveness.
func (n *Agents) Run() {
	n.Loop(n.saveLoop) // starts first, because it loads state that the other loops need
	n.Loop(n.timerLoop)
	n.Loop(n.agentLoop)
	n.Loop(n.connectLoop)
	n.Loop(n.depthLoop)
	n.Loop(n.renewLoop)
	n.Loop(n.overdueLoop)
	n.Loop(n.stealLoop)
	n.Loop(n.laneLoop)
	n.Loop(n.witnessLoop)
}
