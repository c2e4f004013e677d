// Package agents manages the cluster's agents and dispatches tasks to them.
//
// [Agents] registers and ranks agents, tracks their liveness, serves lease calls and sessions,
// renews and ends leases, keeps affinity lanes (affinity.go, lanes.go), and moves tasks to idle agents
// on other nodes.
//
// Package lease holds the lease state. This package changes tasks only through commands in the log.
// Leases of exactly_once tasks and self-declared actions are checked against the rules again and
// committed before any agent receives them (leaselog.go).
package agents
