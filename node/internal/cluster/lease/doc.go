// Package lease tracks which agent holds which task.
//
// A [Table] is the in-memory lease table of one task shard on its leader. It tracks open tasks,
// grants leases and expires them. [Holdings] tracks the leases of the agents on one node, across
// all shards, and enforces their concurrency limits. [KeyOwners] remembers who served each affinity key.
//
// The package does no I/O and sends no requests. Its only background work is the timer that ends a task's
// wait in a lane. Its callers feed it ledger events and granted leases.
package lease
