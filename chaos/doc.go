// Package chaos injects faults into real clusters and checks their guarantees.
//
// [Demo] has a three-node cluster run go vet and gofmt on the standard library, kills the leader of
// a busy shard halfway through, and verifies that nothing was lost. [Run] injects seeded faults
// under concurrent submitters and workers, records every client response in a [History], and checks
// that:
//   - every acknowledged task exists and finishes;
//   - a task has one terminal state, and all responses agree on it;
//   - lease epochs strictly increase in grant order, and stale epochs are rejected;
//   - each idempotency key maps to one task;
//   - an exactly_once task is retried only after confirmation that its effect did not happen;
//   - that effect, on an external counter without deduplication, never happens twice, and happens
//     once if the task completes;
//   - two agents never hold the same reservation at once, and its epochs increase;
//   - the ledgers of all nodes verify and are prefixes of one another.
//
// The cluster uses TLS and authentication. It also serves the application workload of package
// workload, which package oracle checks; docs/guarantees.md#chaos-testing lists their rules and all faults. [RunOn]
// runs the same test on any [Cluster].
//
// Nodes are separate processes managed by package proc. The checker itself is tested with planted
// violations.
//
// This is not a deterministic simulation. A seed fixes the fault schedule but not OS scheduling, so
// a replay may interleave differently.
//
// # Goroutines
//
//	name       owner  state                      stops on
//	submitter  Run    its keys and the History   its count or the context
//	worker     Run    its agent ID, the History  the context, after the last task
//	actor      Run    one action, its restarts   the action finishing, or the context
//	holder     Run    one reservation at a time  the last fault
//	hook       Run    verify and rollback tasks  the context, after the last task
//	nemesis    Run    the fault schedule         the context
//	sampler    Run    the spared node's metrics  the last fault
//	watcher    Demo   counts per agent and node  the context, after the last task
package chaos
