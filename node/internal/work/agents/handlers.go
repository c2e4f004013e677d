package agents

import (
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

// registerHandlers registers the peer RPC and notification handlers.
func (n *Agents) registerHandlers() {
	route.Handle(n.Router, route.MethodRenew, n.renewHere)
	route.Handle(n.Router, route.MethodRenewMany, n.renewManyHere)
	route.Handle(n.Router, route.MethodHeld, n.heldHere)
	route.Handle(n.Router, route.MethodStealUnstarted, n.serveStealUnstarted)
	route.Handle(n.Router, route.MethodMove, n.moveHere)
	route.Handle(n.Router, route.MethodReturnLeases, n.giveBackHere)
	route.Handle(n.Router, route.MethodActivities, n.activitiesHere)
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
	n.HandleInline(route.MethodLease, n.serveLeaseInline)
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
