// Package quota enforces each fleet's limits on waiting tasks, waiting bytes, submit rate, step bytes and stored bytes.
//
// The control shard's leader is the arbiter for the whole cluster. A node asks it before it proposes the tasks of
// a fleet that has a quota, and reports back afterwards. The arbiter measures a fleet's usage at the task shards'
// leaders, and adds every grant that the last measurement may have missed. Submissions therefore never take a fleet
// over its quota while the arbiter stays the same. Children have a reserve beyond it (children.go).
//
// The arbiter's state is not replicated. A new arbiter does not know the grants in flight, so each change of
// leader can exceed a quota by those tasks, which fit into the quota themselves, and by one burst of the rate.
//
// A task shard that stays without a leader is measured at a remaining replica, which may lack its latest tasks.
//
// Tasks that the ledger creates or requeues do not pass this package. They count as usage but are never rejected.
package quota
