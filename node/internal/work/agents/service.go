package agents

import (
	"context"
	"math/rand/v2"
	"sync"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/policy/eligibility"
	"github.com/quorate/quorate/node/internal/policy/rules"
	"github.com/quorate/quorate/node/internal/policy/trust"
	"github.com/quorate/quorate/node/internal/work/directory"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// Agents dispatches tasks to the agents on this node, and renews and settles their leases.
type Agents struct {
	*route.Router
	rules       *rules.Rules
	tasks       *tasks.Tasks
	scores      *trust.Service
	fleets      *fleet.Service
	directory   *directory.Directory
	tracker     *directory.Tracker
	eligibility *eligibility.Service

	Tenants     *ops.Tenants
	Holds       *lease.Holdings
	Ranker      *ranker // ranking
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
	outages    outages

	lender  lender
	granter granter

	lanes lanes
	keys  keyOwners

	witnesses     witnesses
	reclassifying sync.Mutex // held while queued tasks move to other classes

	attachPitfalls func(agent string, leases []api.Lease)

	// The node sets these to call package handoff. LoadOffers finds pending offers for an agent that is new on
	// this node. AcceptOffer accepts an offer and reports whether the agent got the task.
	LoadOffers  func(agent string)
	AcceptOffer func(ctx context.Context, agent, handoff string) (g lease.Grant, ok bool)
}

// New returns an Agents that ranks agents with the given weights. attachPitfalls adds known pitfalls from similar
// tasks to leases.
func New(r *route.Router, d *directory.Directory, e *eligibility.Service, decide *rules.Rules, t *tasks.Tasks, scores *trust.Service,
	attachPitfalls func(agent string, leases []api.Lease), weights lease.RankWeights) *Agents {
	n := &Agents{Router: r, rules: decide, tasks: t, scores: scores, fleets: decide.Fleets, directory: d, tracker: d.Tracker, eligibility: e, attachPitfalls: attachPitfalls,
		Holds: lease.NewHoldings(r.Cfg.Now), Sessions: newSessions(r.Cfg.Now), Stealer: newStealer(), RemoteIdle: newRemoteIdle(), Depths: newDepths()}
	n.Tenants = &ops.Tenants{Home: n.fleets.Home, FleetOfTask: t.FleetOf, Serves: e.Serves, HeldByPool: n.heldByPool}
	n.Holds.Rested = n.Stealer.parked
	n.Ranker = &ranker{weights: weights, view: n.viewAgents, serves: n.fleets.Serves, now: n.NowMillis}
	n.AgentSlots.Of = map[string]*agentSlot{}
	n.Turns.clock = r.Cfg.Now
	n.witnesses.wake, n.lanes.wake = make(chan struct{}, 1), make(chan struct{}, 1)
	n.lender.mu.last, n.lender.mu.open = rand.Uint64()>>16, map[uint64]*credit{}
	n.lender.moved = make(chan struct{}, 1)
	n.granter = granter{wake: make(chan struct{}, 1), peers: map[uint64]*lendingPeer{}, agents: map[string]*remoteAgent{}}
	r.Control.Watch(ledger.TableFormat, func() { route.Wake(n.lender.moved) })
	r.Control.Watch(ledger.TableGrowth, func() { route.Wake(n.lender.moved) })
	n.registerHandlers()
	d.Watch(n.removeSlot) // the next lease sees the new capabilities
	e.Watch(n.eligibilityChanged)
	n.fleets.Watch(n.updateWeights)
	n.fleets.WatchPauses(n.reclassify)
	return n
}

// Run starts the background loops for dispatch, lease renewal and liveness.
func (n *Agents) Run() {
	n.Loop(n.saveLoop) // starts first, because it loads state that the other loops need
	n.Loop(n.timerLoop)
	n.Loop(n.agentLoop)
	n.Loop(n.depthLoop)
	n.Loop(n.grantLoop)
	n.Loop(n.relendLoop)
	n.Loop(n.renewLoop)
	n.Loop(n.overdueLoop)
	n.Loop(n.stealLoop)
	n.Loop(n.laneLoop)
	n.Loop(n.witnessLoop)
}

// registerHandlers registers the peer RPC and notification handlers.
func (n *Agents) registerHandlers() {
	route.Handle(n.Router, route.MethodRenew, n.renewHere)
	route.Handle(n.Router, route.MethodRenewMany, n.renewManyHere)
	route.Handle(n.Router, route.MethodHeld, n.heldHere)
	route.Handle(n.Router, route.MethodStealUnstarted, n.serveStealUnstarted)
	route.Handle(n.Router, route.MethodMove, n.moveHere)
	route.Handle(n.Router, route.MethodReturnLeases, n.giveBackHere)
	route.Handle(n.Router, route.MethodActivities, n.activitiesHere)
	route.Handle(n.Router, route.MethodUnreadable, n.unreadableHere)
	route.Handle(n.Router, route.MethodIdleAgents, n.idleHere)
	route.Handle(n.Router, route.MethodAgentUsage, n.UsageHere)
	route.Handle(n.Router, route.MethodHolding, n.holdingHere)
	route.Handle(n.Router, route.MethodLeasesOf, n.leasesOfHere)
	route.Handle(n.Router, route.MethodLanes, n.lanesHere)
	route.Handle(n.Router, route.MethodLastHolder, n.lastHolderHere)
	route.OnJSONNotice(n.Router, route.NotifyKeyOwners, n.heardKeys)
	route.Handle(n.Router, route.MethodBodies, n.bodiesHere)
	n.HandleBytes(route.MethodSteal, n.serveSteal)
	n.HandleBytes(route.MethodLease, n.serveLease)
	n.OnNotice(route.NotifyCredit, func(from uint64, body []byte) { n.granter.post(grantEvent{from: from, body: body}) })
	n.OnNotice(route.NotifyGrants, n.grantsHeard)
	n.OnNotice(route.NotifyStart, n.startHeard)
	n.OnNotice(route.NotifyStartRejected, n.startRejected)
	route.OnJSONNotice(n.Router, route.NotifyDepths, n.heard)
	n.OnNotice(route.NotifyIdle, n.Stealer.idleHeard)
	n.OnNotice(route.NotifyStealable, n.Stealer.handleStealable)
	n.OnNotice(route.NotifyIdleAgents, n.RemoteIdle.handleAnnouncement)
	route.OnJSONNotice(n.Router, route.NotifyRemoteAssignment, n.onRemoteAssignment)
	route.OnJSONNotice(n.Router, route.NotifyWitness, func(_ uint64, list []lease.Witness) { n.Holds.Witness(list) })
	n.OnNotice(route.NotifySession, func(from uint64, body []byte) { n.handleRemoteSession(from, string(body)) })
	n.OnNotice(route.NotifyDisconnect, n.cutHeard)
	n.OnNotice(route.NotifyConfirm, func(_ uint64, body []byte) { n.grantsConfirmed(body) })
}
