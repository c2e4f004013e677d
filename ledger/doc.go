// Package ledger implements Quorate's deterministic state machines and their audit log.
//
// [Tasks] is the state machine of a task shard, and [Control] is that of the control
// shard. [Tasks.Apply] takes one [Command] from the replicated log, with its proposer's
// timestamp. It updates the state, appends an audit [Record] for each change, and returns
// an [Outcome] and [Event]s. The same log always produces the same state, outcomes and
// records on every replica.
//
// # Life cycle
//
//	NewTasks → Restore → { Apply | Freeze … Thaw }*
//
// Restore loads a checkpoint. Freeze encodes the changes since the previous one. Once those
// are durable, Thaw drops finished tasks from memory. Apply may run in between; its changes
// go into the next checkpoint. BeginFreeze, FreezeSome and ThawSome do the same work
// incrementally, so that a checkpoint does not stall Apply. All of these methods require
// exclusive access. Methods that only read may run concurrently.
//
// # Invariants
//
//   - Only a retry, rollback or manual resolution moves a task out of a terminal state.
//   - A task's epochs increase strictly. A stale epoch is rejected, and the rejection
//     is recorded.
//   - An idempotency key identifies one task for as long as the key is retained.
//   - Records are numbered from 1 without gaps. Their version is part of the state (see
//     [AuditFormat]), so replaying an old log reproduces its original records.
//   - Apply depends only on its input. The package uses no clock, randomness, goroutines,
//     locks, floating point or map order. Results do not depend on whether a task is
//     read from memory or from the checkpoint.
//
// A rejection is an Outcome with a [Code]. Apply panics on an undecodable command or an
// unreadable checkpoint, because the replica must stop rather than diverge. Restore and
// the read methods return an error for corrupt data.
//
// # Time
//
// Ledger time is the latest timestamp applied. Timers run outside the ledger: a node
// proposes [Expire], [Due] or [Timeout], and the ledger validates the command.
//
// # Memory
//
// Unfinished tasks are entries in a slab. Frequently used fields are decoded. The rest stay
// in an immutable encoded spec, which readers may retain. Bloom filters over keys and old
// IDs (3 bytes each) avoid a checkpoint read per submit, which would cost 40% of throughput.
// Writes are batched into checkpoints, because each key costs 2 µs per replica.
// Large payloads and most waiting tasks are only on disk; see store_payload.go and store_paging.go.
//
// # Transactions
//
// [Declare] creates a task with [Terms]; see also [Txn]. The task's leases are replicated
// through [Lease] if, for example, it is exactly_once, is self-performed, needs approval or
// has a rollback. Other leases exist only in the shard leader's memory, and the ledger
// sees those tasks as ready until the attempt ends.
//
// If the holder of an exactly_once task disappears, the task becomes unknown instead of
// ready (see txn_doubt.go). The ledger creates verify and rollback tasks in the same shard. A
// failed exactly_once task had no effect, so a session rollback skips it. A person can
// still roll it back individually.
//
// Dependencies and saga steps cross shards as [Letter] messages, which are redelivered until
// acknowledged. A task can depend only on existing tasks, so cycles are impossible. After a loss
// of history, task_reconcile.go repairs every link between shards.
//
// # Files and compatibility
//
// Start at task_state_machine.go or control_state_machine.go. A prefix names a file's subject:
//
//	task_         a task's life cycle, leases, queries and eviction
//	txn_          transactions: approvals, hooks, gates, dependencies, sagas and handoffs
//	step_         durable steps, child tasks and suspension
//	limit_        concurrency and rate limits
//	reservation_  locks on files and names
//	store_        checkpoints, payloads and in-memory indexes
//	audit_        audit records, their hash chain, and erasure
//	control_      the control shard; these files and those of [Tasks] never refer to each other
//
// Both state machines share the files listed in chaos/checks/tidy, such as state.go, command.go,
// wire.go and json.go. Released exported names, encodings and the decisions of a released [Format]
// are stable. Most names are exported only for package node; export another only if node needs it.
package ledger
