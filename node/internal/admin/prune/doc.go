// Package prune deletes finished data before its retention ends, when a majority of its replicas needs the space.
//
// Package raftstore measures the space and reclaims garbage under either policy. If the node is still short of its
// margin, the policy prune deletes the journals of removed replicas and the archives inside the data directory. It then
// deletes finished tasks and audit records by age, whatever their retention. Tasks are evicted through the log, and so
// on every replica. Audit records are deleted only on this node.
//
// Under either policy, a [Service] trims completed tasks if unfinished ones would otherwise run out of space.
//
// It never deletes an unfinished task, a task that one still needs, or an idempotency key. If those fill
// the disk, the node rejects new tasks.
package prune
