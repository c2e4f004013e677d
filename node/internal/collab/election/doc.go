// Package election implements leader election among the agents of a fleet.
//
// Agents register as candidates. The most trusted healthy candidate gets a lease with a new, higher
// term, and renews it with heartbeats. When the lease expires or the leader resigns or disappears,
// the same log entry elects a successor. A fleet therefore has at most one leader at any ledger
// time. A leader that cannot reach the cluster must stop when its lease expires. External systems
// can use the term as a fencing token.
//
// # Storage
//
// Leadership is stored in the control shard, which every node replicates. That shard already tracks
// agent health, so an election needs no votes. A heartbeat renews a lease only after a quarter of
// it has elapsed, so each fleet adds one or two log entries per minute by default.
//
// A leader's only privilege is to distribute work under its term. Tasks still go to any capable
// agent, regardless of the submitter.
package election
