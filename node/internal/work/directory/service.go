package directory

import (
	"context"

	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/resource"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/cluster/upgrade"
	"github.com/quorate/quorate/node/internal/policy/trust"
)

// Directory registers the cluster's agents and tracks whether they are alive.
type Directory struct {
	*route.Router
	Tracker *Tracker

	formats     *upgrade.Negotiator
	fleets      *fleet.Service
	scores      *trust.Service
	claimID     func(ctx context.Context, agent, fleet string) error
	versionKeys resource.Kind[versionKey]
	weights     lease.RankWeights
	overview    overview
	watchers    []func(agent string)
	sessions    Sessions
	disconnects disconnectQueue
}

// New returns a Directory that ranks listed agents with the given weights. claimID records the fleet, if any,
// that owns the ID of an agent that is about to register.
func New(r *route.Router, formats *upgrade.Negotiator, store *resource.Store, fleets *fleet.Service, scores *trust.Service,
	claimID func(ctx context.Context, agent, fleet string) error, weights lease.RankWeights) *Directory {
	n := &Directory{Router: r, Tracker: newTracker(r.NowMillis), formats: formats, fleets: fleets, scores: scores, claimID: claimID,
		versionKeys: resource.NewKind[versionKey](store, "version-key"), weights: weights}
	n.Tracker.ahead, n.Tracker.tallies = r.Cfg.Clock.Ahead.Load, scores.Tallies
	n.disconnects.wake = make(chan struct{}, 1)
	route.Handle(r, route.MethodEvidence, n.evidenceHere)
	route.Handle(r, route.MethodAgents, n.agentsHere)
	route.Handle(r, route.MethodAgentPage, n.agentPageHere)
	route.Handle(r, route.MethodTrustDays, n.historyHere)
	route.Handle(r, route.MethodLiveness, n.seenHere)
	route.Handle(r, route.MethodAgentGone, n.goneHere)
	route.Handle(r, route.MethodSessions, n.sessionsHere)
	route.OnJSONNotice(r, route.NotifyLoad, func(_ uint64, s livenessReport) {
		if s.Load != nil {
			n.Tracker.recordLoad(s.Agent, *s.Load)
		}
	})
	route.OnJSONNotice(r, route.NotifyLoads, n.heardLoads)
	return n
}

// Run starts the loops that report new connections and handle closed ones.
func (n *Directory) Run() {
	n.Loop(n.connectLoop)
	n.Loop(n.disconnectLoop)
}

// SetSessions names the sessions of this node. Call it before the node starts.
func (n *Directory) SetSessions(sessions Sessions) { n.sessions = sessions }

// Watch calls fn after an agent has registered through this node, before the agent gets a response. Call Watch
// before the node starts.
func (n *Directory) Watch(fn func(agent string)) { n.watchers = append(n.watchers, fn) }
