// Package limit manages concurrency and rate limits by key.
//
// A limit's figures are a resource in the control shard. Its slots are counted by the ledger of one task
// shard, the limit's home, which alone decides when a task may start. This package copies the figures to
// the home shard, runs that shard's timer, and reports usage.
//
// A write copies the figures before it returns. The home shard's leader also compares the two regularly,
// which completes a write whose node failed in between, and repairs a restored cluster.
//
// # Consequences
//
//   - While the home shard has no leader, none of the limit's tasks gets a slot.
//   - A freed slot reaches the next task through several log commits, so very short tasks do not keep every slot
//     busy.
//
// # Design decisions
//
//   - One task shard, the limit's home, queues the requests and counts the slots (ledger/task/limit_queue.go) in its
//     ledger. Tasks stay in their own shards and exchange cross-shard messages with it. Idempotency keys and parents
//     already choose a task's shard. Shares of a limit per shard cannot express one slot per key. Counts in a
//     leader's memory would need fencing and a recount after each election.
//   - Every state transition (ledger/task/limit_slot.go) requests or frees the slot, and a limited task's leases are in
//     the log. No command can forget a slot, and slots need no expiry or renewal.
//   - Each request has a round, and a grant for a past round is answered by freeing it. Messages may be repeated and
//     reordered, and the home shard keeps no record of finished requests.
//   - The figures are a resource in the control shard, copied to the home shard. Roles, audit records, apply and its
//     dry run work as for other configuration.
//   - A rate is a log of the starts in the window, timed by the home shard after the lease. A token bucket allows
//     twice the figure in one window. Timing the grant would allow a burst when agents return.
//   - A restore discards the queues (ledger/task/limit_queue.go), and the tasks ask again. Survivors, and backups that
//     involve older nodes, have shards from different times, so their views of a slot can disagree.
//
// # Tasks that cannot have a limit
//
// Verify, rollback and check tasks have no limit. A declared action with a limit is rejected, because only its own
// agent could use the slot.
//
// # Tests
//
//   - A limit is never exceeded and leaks no slot, through lost and reordered messages, restarts and restores. Run
//     "go test ./ledger/task -run 'Limit|Slot'", "go test -tags integration ./node/internal/work/clustertest ./chaos/sim"
//     (test files
//     limit*).
package limit
