// Package agents dispatches tasks to the agents on this node.
//
// [Agents] serves lease calls and sessions, dispatches by credit (credits.go, grants.go, fronts.go),
// ranks agents, renews and settles leases, keeps affinity lanes
// (affinity.go, lanes.go), moves tasks to idle agents (steal.go), and recovers leases after a failover
// (reports.go). These share the agents' slots and connections, and are therefore one service.
//
// Package directory knows which agents are registered and alive, package eligibility which tasks they may
// take, and package lease holds the lease state. This package changes tasks only through commands in the log.
// Leases of exactly_once tasks and self-declared actions are checked against the rules again and
// committed before any agent receives them (leaselog.go).
package agents
