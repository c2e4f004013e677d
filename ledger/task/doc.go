// Package task implements [Tasks], the state machine of a task shard. Package ledger describes the rules that it shares
// with the control shard, and how to add a command. Start at state_machine.go. dispatch.go leads from a command to the
// function that applies it.
//
// Thaw drops finished tasks from memory. BeginFreeze, FreezeSome and ThawSome do the work of Freeze and Thaw
// incrementally, so that a checkpoint does not stall Apply.
//
// # Invariants
//
//   - Only a retry, rollback or manual resolution moves a task out of a terminal state.
//   - A task's epochs increase strictly. A stale epoch is rejected, and the rejection
//     is recorded.
//   - An idempotency key identifies one task for as long as the key is retained.
//   - Results do not depend on whether a task is read from memory or from the checkpoint.
//
// # Components
//
// Tasks, steps and transactions are one state machine, whose functions are methods of [Tasks]. Reservations, messages,
// the outbox, the queues of limits and the access to rows are components: types that the state machine calls, and
// that cannot reach it. components.go lists what each owns and needs.
//
// # Files
//
// Most files without a prefix cover a task's life cycle, leases, queries and eviction. A prefix names another subject:
//
//	txn_          transactions: approvals, hooks, gates, dependencies, sagas and handoffs
//	step_         durable steps, child tasks and suspension
//	keyed_        one workflow per key: its state, mailbox and runs
//	limit_        concurrency and rate limits
//	reservation_  locks on files and names
//	message_      messages to agents and people
//	store_        checkpoints, payloads and in-memory indexes
//	audit_        a task's audit records, notes and erasure
//
// # Memory
//
// Unfinished tasks are entries in a slab. Frequently used fields are decoded. The rest stay
// in an immutable encoded spec, which readers may retain. Bloom filters over keys and old
// IDs (3 bytes each) avoid a checkpoint read per submit, which would lower throughput.
// Writes are batched into checkpoints, because each written key costs CPU time on every replica.
// Large payloads and most waiting tasks are only on disk; see store_payload.go and store_paging.go.
// [Tasks.Find] searches through summaries of blocks of tasks; see store_summary.go.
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
// of history, reconcile.go repairs every link between shards.
//
// # Payload store
//
// An input, context or result of 2 KiB or more is kept in the shard's payload store, and the task refers to it.
// Storage does not change a payload, but a JSON response may omit white space and escape characters such as <.
//
//   - From 8 KiB, the node that receives a payload compresses it with s2 if that saves an eighth. The Raft log, the
//     other replicas and the store all get the compressed form.
//   - The next state checkpoint writes the payload once and releases its memory. Later changes to the task do not
//     rewrite it.
//   - A task that is leased before that checkpoint is served from memory. Otherwise the node that delivers the task
//     reads the payload from disk.
//   - The store is part of the replicated state, so snapshots, backups, retention and erasure cover it.
//   - Size limits, quotas, idempotency and audit digests use the uncompressed bytes.
//
// Descriptions, hook inputs, snapshots, task checkpoints and handoff contexts are part of the task's row.
//
// A shard holds new payloads in memory until its next state checkpoint. Once they reach 128 MiB, or a quarter of
// the memory budget, new tasks wait.
//
// # Waiting tasks
//
// A task that is queued, delayed or suspended, or that waits for a limit, a dependency or an approval, costs disk
// space and little memory.
//
//   - Once a state checkpoint has written the task, it enters its shard's cache (--task-cache). When the cache is
//     full, the oldest tasks leave only an index entry in memory. A task that finishes before the checkpoint is never
//     read from disk.
//   - A lease or a change reads the task again, together with up to 31 tasks behind it in its queue. Results do not
//     depend on the cache, so its size may differ between nodes.
//   - Counts, quotas and a change of leader use only the index. A list reads the tasks that may match, and does not
//     keep them. A restart loads the index of a large backlog from compact rows; see store_stub_rows.go.
//   - Each shard makes about 20,000 delayed tasks ready per second (2,048 per tick of 100 ms), so a larger
//     number with one due time takes longer.
//
// Two rare events bring waiting tasks into memory until the next checkpoint, regardless of the memory budget. A
// restore loads those with steps, limits, dependencies, approvals, hooks or the exactly_once guarantee. A clock step
// loads those whose sleep or retry delay it postpones.
//
// # Design decisions
//
//   - Large payloads are rows of their own (store_payload.go) in the state, not pointers into the Raft log or
//     separate files. Snapshots, backups and atomic checkpoints cover them without further code. Pointers would keep
//     old log files alive.
//   - Payload keys descend with time and sort after the tasks' rows. A checkpoint's tables overlap no older payload,
//     so compaction does not rewrite it.
//   - The ledger names the key ranges to compact (raftstore/reclaim.go) after evictions. Pebble would keep large
//     values behind a few small deletions indefinitely.
//   - Erasure replaces the files (raftstore/purge.go) that held the text, instead of deleting a per-task encryption
//     key. The key would pass through the same log and tables, and every task would pay for encryption.
//   - A payload is compressed once, with s2, by the node that receives it. Replicas check a plain submission's
//     checksum and size without decoding it. Compressing or decoding on every replica costs more CPU time than the
//     smaller writes save.
//   - Open tasks and leases use custom hash tables. They are faster than Go maps for this workload.
//   - Each hash table has 64 parts that grow independently, and the lease table grows in chunks. Resizing one large
//     structure pauses the shard.
//   - Task IDs within a batch are ascending. Ordered IDs need less CPU time to store than random IDs.
//   - A waiting task keeps a 48-byte index entry on every replica, and a packed lease table slot on the leader.
//     Without the entry, a new leader would read the whole backlog from disk before its first lease.
//
// # Tests
//
// After you change how commands are applied or checkpoints are written, run "go test ./ledger/task -run Replay -seeds 50".
//
//   - The documented state transitions match the ledger. Run "go test ./ledger/task -run TransitionsTable".
//   - Replicas decide alike whichever waiting tasks they have in memory. Run "go test ./ledger/task -run Paging".
//   - Waiting tasks keep large payloads on disk, and every reader gets the submitted bytes. Run
//     "go test -tags integration ./ledger/task ./node/internal/work/clustertest -run Payloads".
package task
