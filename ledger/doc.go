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
// Large inputs, contexts and results are in the payload store; see payload_store.go.
//
// # Transactions
//
// [Declare] creates a task with [Terms]; see also [Txn]. The task's leases are replicated
// through [Lease] if, for example, it is exactly_once, is self-performed, needs approval or
// has a rollback. Other leases exist only in the shard leader's memory, and the ledger
// sees those tasks as ready until the attempt ends.
//
// If the holder of an exactly_once task disappears, the task becomes unknown instead of
// ready (see doubt.go). The ledger creates verify and rollback tasks in the same shard. A
// failed exactly_once task had no effect, so a session rollback skips it. A person can
// still roll it back individually.
//
// Dependencies and saga steps cross shards as [Letter] messages, which are redelivered until
// acknowledged. A task can depend only on existing tasks, so cycles are impossible.
//
// # Files
//
// Files named control* implement [Control]. Apart from the shared files listed in
// chaos/checks/tidy, the rest implement [Tasks].
//
//	apply.go                        task commands; start here
//	declare.go, doubt.go, links.go  transactions
//	step.go                         durable steps, child tasks and suspension
//	erase.go, notes.go, salt.go     erasure, and the record fields that it can revoke
//	reservations.go                 locks on files and names
//	limit_slot.go, limit_queue.go   concurrency and rate limits
//	tasks.go, read.go               task state, transitions and queries
//	control_apply.go                node and agent commands
//	control_table.go                the generic table that holds the control state
//	command.go, wire.go             commands and encoding primitives
//	record2.go, chain.go            audit record encoding and hash chain
//	checkpoint.go, row.go           Freeze, Thaw, Restore and checkpoint rows
package ledger
