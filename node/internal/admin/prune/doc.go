// Package prune implements the disk policy prune: it deletes a node's oldest finished data when the node needs the space.
//
// Package raftstore measures the space and reclaims garbage under either policy. If the node is still short of its
// margin, a [Service] deletes the journals of removed replicas and the archives inside the data directory. It then
// deletes finished tasks and audit records by age, whatever their retention. Tasks are evicted through the log, and so
// on every replica. Audit records are deleted only on this node.
//
// It never deletes an unfinished task, a task that one still needs, or the key of an exactly_once effect. If those fill
// the disk, the node rejects new tasks.
package prune
