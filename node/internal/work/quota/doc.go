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
//
// # Stored bytes
//
// The quota never rejects a result, step value, signal, file or checkpoint, and admission sees those up to a second
// late. In a shard with tasks of more than 1,024 fleets, a node reads all stored tasks at startup to count them.
//
// # Failures
//
// A remaining replica is measured once its shard has had no leader for 5 seconds. If no replica is reachable, a fleet
// with a limit on tasks or bytes cannot submit. After a node fails, its submissions in flight count for up to 30
// seconds.
package quota
