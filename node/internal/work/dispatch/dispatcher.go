package dispatch

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/policy/eligibility"
	"github.com/quorate/quorate/node/internal/policy/rules"
	"github.com/quorate/quorate/node/internal/policy/trust"
	"github.com/quorate/quorate/node/internal/work/directory"
	"github.com/quorate/quorate/node/internal/work/tasks"
	"github.com/quorate/quorate/sched"
)

// SessionGrace is the time that an agent has to reconnect before it counts as lost.
const SessionGrace = time.Second

// Sessions is the dispatcher's view of the agents' connections to this node.
type Sessions interface {
	Connected(agent string) bool
	// Reconciled reports whether this node knows every lease that the agent listed when it connected.
	Reconciled(agent string) bool
	// Stream returns nil unless the agent has a work session.
	Stream(agent string) *Stream
	// Working returns the agents that have a work session.
	Working() map[string]struct{}
	// Recall asks an agent to return unstarted tasks, and reports whether it has a work session.
	Recall(agent string, list []api.Held) bool
}

// Config holds the dependencies of a Dispatcher. All are required.
type Config struct {
	Directory   *directory.Directory
	Eligibility *eligibility.Service
	Rules       *rules.Rules
	Tasks       *tasks.Tasks
	Scores      *trust.Service
	Holds       *lease.Holdings
	Sessions    Sessions
	Weights     lease.RankWeights
	// AttachPitfalls adds known pitfalls from similar tasks to leases.
	AttachPitfalls func(agent string, leases []api.Lease)
}

// Dispatcher queues the tasks of the shards that this node leads, and finds tasks for the agents on this node.
type Dispatcher struct {
	router         *route.Router
	rules          *rules.Rules
	tasks          *tasks.Tasks
	scores         *trust.Service
	fleets         *fleet.Service
	directory      *directory.Directory
	tracker        *directory.Tracker
	eligibility    *eligibility.Service
	holds          *lease.Holdings
	sessions       Sessions
	attachPitfalls func(agent string, leases []api.Lease)

	// As the node of agents.
	slots       agentSlots
	parked      parkedAgents
	prefetchers prefetchers
	Depths      *depths
	planner     sched.Planner
	lender      lender
	stealer     *stealer
	recalls     recalls

	// As the leader of shards.
	Ranker        *ranker
	Counts        stealCounts
	Takeovers     lease.Takeovers
	granter       granter
	withheld      lease.RetryList // retries that wait for a different agent
	searches      searches
	samples       sampler
	lanes         lanes
	keys          keyOwners
	childBatches  childBatches
	reclassifying sync.Mutex // held while queued tasks move to other classes

	Crashed atomic.Bool // the node's previous process did not stop cleanly; set before a shard's older tasks are leased, cleared if it has peers

	IsEmbedded func(agent string) bool // reports whether an agent runs in this node's process; set before the first lease call

	// The node sets these to call package handoff. LoadOffers finds pending offers for an agent that is new on
	// this node. AcceptOffer accepts an offer and reports whether the agent got the task.
	LoadOffers  func(agent string)
	AcceptOffer func(ctx context.Context, agent, handoff string) (g lease.Grant, ok bool)
}

// New returns a Dispatcher, and registers its handlers with r.
func New(r *route.Router, c Config) *Dispatcher {
	d := &Dispatcher{router: r, rules: c.Rules, tasks: c.Tasks, scores: c.Scores, fleets: c.Rules.Fleets, directory: c.Directory,
		tracker: c.Directory.Tracker, eligibility: c.Eligibility, holds: c.Holds, sessions: c.Sessions, attachPitfalls: c.AttachPitfalls,
		stealer: newStealer(), Depths: newDepths()}
	d.holds.Rested = d.stealer.parked
	d.Ranker = &ranker{weights: c.Weights, view: d.viewAgents, serves: d.fleets.Serves, now: r.NowMillis}
	d.slots.Of = map[string]*agentSlot{}
	d.lanes.wake = make(chan struct{}, 1)
	d.lender.mu.last = rand.Uint64() >> 16
	d.lender.mu.open = map[uint64]*credit{}
	d.lender.moved = make(chan struct{}, 1)
	d.granter = granter{wake: make(chan struct{}, 1), peers: map[uint64]*lendingPeer{}, agents: map[string]*remoteAgent{}}
	r.Control.Watch(control.TableFormat, func() { route.Wake(d.lender.moved) })
	r.Control.Watch(control.TableGrowth, func() { route.Wake(d.lender.moved) })
	d.registerHandlers()
	d.directory.Watch(d.RemoveSlot) // the next lease sees the new capabilities
	d.eligibility.Watch(d.eligibilityChanged)
	d.fleets.Watch(d.updateWeights)
	d.fleets.WatchPauses(d.reclassify)
	return d
}

// Run starts the background loops.
func (d *Dispatcher) Run() {
	d.router.Loop(d.depthLoop)
	d.router.Loop(d.grantLoop)
	d.router.Loop(d.relendLoop)
	d.router.Loop(d.stealLoop)
	d.router.Loop(d.laneLoop)
}

func (d *Dispatcher) registerHandlers() {
	route.Handle(d.router, route.MethodStealUnstarted, d.serveStealUnstarted)
	route.Handle(d.router, route.MethodLeaseIsolated, d.leaseIsolatedHere)
	route.Handle(d.router, route.MethodIsolation, d.isolationHere)
	route.Handle(d.router, route.MethodMove, d.moveHere)
	route.Handle(d.router, route.MethodReturnLeases, d.giveBackHere)
	route.Handle(d.router, route.MethodActivities, d.activitiesHere)
	route.Handle(d.router, route.MethodIdleAgents, d.idleHere)
	route.Handle(d.router, route.MethodAgentUsage, d.UsageHere)
	route.Handle(d.router, route.MethodLanes, d.lanesHere)
	route.Handle(d.router, route.MethodLastHolder, d.lastHolderHere)
	route.OnJSONNotice(d.router, route.NotifyKeyOwners, d.heardKeys)
	route.Handle(d.router, route.MethodBodies, d.bodiesHere)
	d.router.HandleBytes(route.MethodSteal, d.serveSteal)
	d.router.HandleBytes(route.MethodLease, d.serveLease)
	d.router.OnNotice(route.NotifyCredit, func(from uint64, body []byte) { d.granter.post(grantEvent{from: from, body: body}) })
	d.router.OnNotice(route.NotifyGrants, d.grantsHeard)
	route.OnJSONNotice(d.router, route.NotifyDepths, d.heard)
	d.router.OnNotice(route.NotifyIdle, d.stealer.idleHeard)
	d.router.OnNotice(route.NotifyStealable, d.stealer.handleStealable)
	route.OnJSONNotice(d.router, route.NotifyRemoteAssignment, d.onRemoteAssignment)
}

// PeerUp resends state to a peer that has reconnected and may have restarted.
func (d *Dispatcher) PeerUp(id uint64) {
	route.Wake(d.lender.moved)
	route.Wake(d.router.Backlog)
	d.stealer.PeerUp(id)
	d.announceIsolations()
}
