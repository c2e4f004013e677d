// Package lease tracks which agent holds which task.
//
// A [Table] is the in-memory lease table of one task shard on its leader. It tracks open tasks,
// grants leases and expires them. [Holdings] tracks the leases of the agents on one node, across
// all shards, and enforces their concurrency limits. [KeyOwners] remembers who served each affinity key.
//
// The package does no I/O and sends no requests. Its only background work is the timer that ends a task's
// wait in a lane. Its callers feed it ledger events and granted leases.
//
// # How a lease survives a failure
//
// Writing every lease to the log would add a commit to every task. Most leases therefore start only in the leader's
// table and on the agent's node. The table is lost with its leader, and the next leader must find the leases, or
// their tasks would start twice. It has five sources:
//
//   - Committed (node/internal/work/dispatch/leaselog.go) to the log. Before the agent receives it, if the ledger must
//     know the holder: for example with exactly_once, an approval, a rollback, a limit or an attempt timeout. It
//     survives any failure that the log survives.
//   - Pinned (pins.go): copied to the log, without an audit record. After 300 ms, or before a reservation or an
//     extension is acknowledged. Its arrival at the agent's node must be confirmed, or a lost grant would block the
//     task until it expired. It survives the same failures. After a crash, a node without peers pins the
//     leases of older tasks at once (node/internal/work/dispatch/isolation.go).
//   - Reported (node/internal/work/agents/reports.go) to the new leader. After an election, each connected node lists
//     its agents' leases. An agent whose node has failed lists them when it reconnects to another. It survives loss
//     of the leader.
//   - Witnessed (node/internal/work/agents/witness.go): copied to the peers' memory. After 20 ms, if the agent has no
//     session, and so does not reconnect. It survives loss of a leader that is also the agent's node.
//   - Saved (node/internal/work/agents/saved.go) in the node's held.json. Every 5 s, those older than that and not
//     pinned, unless the node has over 10,000; all on a clean shutdown. It survives a restart of the only node
//     that knew the lease.
//
// A new leader first restores the committed and pinned leases. Renewals are not in the log, so a pinned lease
// restarts with its full duration. On a LAN, it gives a failed node's agents 250 ms to reconnect, and a silent node a
// second to report. It then queues the remaining tasks. A large backlog is loaded in the background
// (table_takeover.go). Tasks submitted in the leader's own term wait only if they would overtake it (takeovers.go).
//
//   - An epoch begins with the Raft term, so a new leader's epochs exceed all earlier ones.
//   - Reported, witnessed and saved leases are hints. The leader accepts one only if the task is still ready and has
//     no newer epoch.
//   - After a node has reported, it rejects late uncommitted grants (holds_admit.go) from earlier terms, so its
//     report stays complete.
//
// If all five miss a lease, its holder's next renewal restores it, unless the task has been leased again. In that
// case the task starts twice, but only one completion counts.
//
// An ordinary lease that may not have reached its agent uses no attempt (undelivered.go).
//
// node/internal/work/agents/promise.go explains why the holder of an exactly_once task can rely on a renewal.
//
// # Tasks that run again and again
//
// waits.go keeps repeated releases out of the log, and ration.go limits all repeated attempts while the disk is short.
// holds_isolation.go separates the tasks that keep losing their agent.
//
// # Retries on a nearly full disk
//
// Each retry writes to the log, so a shard rations retries beyond 15/16 of the disk budget, below half of the reserve,
// or once followers lack space. A task needs one credit to return to its queue after a logged release, failure or sleep.
// The shard starts with 1,024 credits, and spends them by priority. It earns 16 for each finished task, and one every
// 30 s. Below 12 MiB of free space, that interval doubles with each credit, up to an hour.
//
// # Isolation after crashes
//
// docs/reference/attempts.md says when a task starts apart or runs alone.
//
//   - A worker first starts one task that runs apart. Each such task that ends or runs for 5 s lets two more start.
//   - An isolated task gives a free slot to up to 15 tasks of a higher priority, and waits at most 30 s longer for
//     them to end.
//   - Isolated tasks start in the order of their priority, but exclude each other at any priority.
//
// The agent's node enforces these rules, so they need the agent to stay with one node. The hour in which a task
// shares its worker with no other isolated task does not apply to a task's own ancestors. A leader logs the leases of
// older tasks before it grants them to a worker that could have ended the previous leader. A task that ends an
// embedding program at once thus fails after five crashes.
//
// # Repeated releases
//
// Each shard groups the tasks that release themselves with a delay by fleet, capability and priority. Once a group's
// unfinished tasks have 64 releases, not counting those for budgets and provider outages:
//
//   - A release for up to five minutes leaves no audit record or event, unless the attempt added a step, checkpoint
//     or reservation. A failover restarts the delay; after slow attempts, it lasts at least one lease.
//   - If the due tasks take over a second together, they alternate with other work of the same or lower priority.
//     Critical tasks keep their priority.
//   - A group of 256 tasks backs off if disk space is low or the disk budget is at most 1 GiB. Delays then double up
//     to an hour for tasks that have no deadline and whose leases are logged (exactly_once, approvals, rollbacks,
//     limits or attempt timeouts). The group still tries one task every 50 s, and four per completion.
//
// # Late results
//
// The holder's completion still counts after its lease has expired, until the task is leased again. A late completion
// gets stale_lease after a restore or a manual retry, and once the task has a final state. Unless the task is
// unknown, the same holds after an attempt timeout and for a deregistered agent. It also holds if the shard's leader
// changed after the expiry and the task's leases are not replicated, because the former leader may have leased it
// again.
package lease
