package agents

import (
	"cmp"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/policy/eligibility"
	"github.com/quorate/quorate/node/internal/policy/rules"
	"github.com/quorate/quorate/node/internal/policy/trust"
	"github.com/quorate/quorate/node/internal/work/directory"
	"github.com/quorate/quorate/node/internal/work/dispatch"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// Agents serves the sessions of the agents on this node, and renews and settles their leases.
type Agents struct {
	*route.Router
	rules       *rules.Rules
	tasks       *tasks.Tasks
	scores      *trust.Service
	fleets      *fleet.Service
	directory   *directory.Directory
	tracker     *directory.Tracker
	eligibility *eligibility.Service

	Tenants    *ops.Tenants
	Holds      *lease.Holdings
	Dispatcher *dispatch.Dispatcher

	Sessions *sessions    // open agent connections
	Turns    sessionOrder // orders an agent's sessions for fencing

	rejections rejections
	outages    outages
	witnesses  witnesses
	boot       bootBarrier
}

// New returns an Agents that ranks agents with the given weights. attachPitfalls adds known pitfalls from similar
// tasks to leases.
func New(r *route.Router, d *directory.Directory, e *eligibility.Service, decide *rules.Rules, t *tasks.Tasks, scores *trust.Service,
	attachPitfalls func(agent string, leases []api.Lease), weights lease.RankWeights) *Agents {
	n := &Agents{Router: r, rules: decide, tasks: t, scores: scores, fleets: decide.Fleets, directory: d, tracker: d.Tracker, eligibility: e,
		Holds: lease.NewHoldings(r.Cfg.Now), Sessions: newSessions(r.Cfg.Now)}
	n.Holds.ManyLeases = cmp.Or(r.Cfg.Thresholds["manyLeases"], n.Holds.ManyLeases)
	n.Tenants = &ops.Tenants{Home: n.fleets.Home, FleetOfTask: t.FleetOf, Serves: e.Serves, HeldByPool: n.heldByPool}
	n.Dispatcher = dispatch.New(r, dispatch.Config{Directory: d, Eligibility: e, Rules: decide, Tasks: t, Scores: scores,
		Holds: n.Holds, Sessions: n.Sessions, Weights: weights, AttachPitfalls: attachPitfalls})
	d.SetSessions(n.Sessions)
	n.boot = bootBarrier{r, make(chan struct{})}
	n.Turns.clock = r.Cfg.Now
	n.witnesses.wake = make(chan struct{}, 1)
	n.registerHandlers()
	return n
}

// Run starts the background loops for dispatch, lease renewal and liveness.
func (n *Agents) Run() {
	n.Loop(n.saveLoop) // starts first, because it loads state that the other loops need
	n.Loop(n.timerLoop)
	n.Loop(n.agentLoop)
	n.Loop(replacedAgents{n}.loop)
	n.Loop(n.renewLoop)
	n.Loop(n.overdueLoop)
	n.Loop(n.witnessLoop)
	n.Background(n.boot.run)
	n.Dispatcher.Run()
}

// registerHandlers registers the peer RPC and notification handlers.
func (n *Agents) registerHandlers() {
	route.Handle(n.Router, route.MethodRenew, n.renewHere)
	route.Handle(n.Router, route.MethodRenewMany, n.renewManyHere)
	route.Handle(n.Router, route.MethodHeld, n.heldHere)
	route.Handle(n.Router, route.MethodUnreadable, n.unreadableHere)
	route.Handle(n.Router, route.MethodHolding, n.holdingHere)
	route.Handle(n.Router, route.MethodLeasesOf, n.serveLeasesQuery)
	n.OnNotice(route.NotifyStart, n.startHeard)
	n.OnNotice(route.NotifyStartRejected, n.startRejected)
	route.OnJSONNotice(n.Router, route.NotifyWitness, func(_ uint64, list []lease.Witness) { n.Holds.Witness(list) })
	n.OnNotice(route.NotifySession, func(from uint64, body []byte) { n.handleRemoteSession(from, string(body)) })
	route.OnJSONNotice(n.Router, route.NotifyRevoked, n.Sessions.tellRelayed)
	n.OnNotice(route.NotifyDisconnect, n.cutHeard)
	n.OnNotice(route.NotifyConfirm, func(_ uint64, body []byte) { n.grantsConfirmed(body) })
}
