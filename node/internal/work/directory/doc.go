// Package directory knows which agents are registered and which of them are alive.
//
// [Directory] validates, registers, lists and removes agents. Their manifests and states are in the control
// shard. The time of last contact and the load are only in memory ([Tracker]). Each
// node reports them to the control leader, which alone changes an agent's state, and logs the last contact of an
// absent agent (contact.go). A closed connection makes an agent offline unless it has a newer session (disconnect.go).
//
// The package knows no task or lease. Package agents tells it which agents are connected or hold a lease.
package directory
