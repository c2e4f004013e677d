// Package declaration stores the options that workers declare for their handlers, and applies them to submissions.
//
// A declaration is a resource in the control shard, one for each fleet and capability. Every node reads an index of its
// own replica, and a write returns once the reachable nodes have applied it.
//
// # Invariants
//
//   - A declaration is applied before a task is validated, so rules, quotas and grants see the complete request.
//   - A declaration that would make a plain submission invalid is not stored. The worker gets a warning and keeps running.
//   - A declared limit applies only while it exists, because a task would wait for a missing one.
//   - A declaration has no owner: the next worker replaces it, whatever the roles of the previous one's token.
//   - Applying a declaration twice changes nothing, and never writes through the pointers of a request.
package declaration
