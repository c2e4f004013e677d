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
package limit
