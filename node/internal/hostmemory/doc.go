// Package hostmemory finds out how much memory this process may use.
//
// # How a node spends its memory budget
//
// A task that waits on disk counts as 192 bytes, or up to about 1 KiB with a limit, a parent, an affinity key or
// failed attempts. Any other counts as 1 KiB plus its fields, except those in the payload store.
//
//   - The task caches of a node's shards together hold at most a sixteenth of the budget for unfinished tasks, even
//     with a larger --task-cache.
//   - Payloads stay in memory until the next state checkpoint. While a shard holds a quarter of the budget in such
//     payloads, or at most 128 MiB without a budget, its leader delays new tasks. It does the same while a growing
//     backlog has 6 MiB of tasks that no checkpoint has begun to write, or an eighth of the shard's share of the
//     budget if that is less. A request that times out there gets "overloaded".
//   - "quorate start" sets the Go runtime's soft memory limit to three times the budget for unfinished tasks,
//     unless GOMEMLIMIT is set. A lower limit reduces throughput. Unless GOGC is set, it also lowers that from 100
//     to as little as 33 as waiting tasks come to dominate the heap.
package hostmemory
