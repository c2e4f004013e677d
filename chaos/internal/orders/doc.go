// Package orders is a workload of one workflow, whose input selects any combination of features. A new feature adds
// a bit to that input, and so meets every other feature and every fault.
//
// An order's first step takes seconds and returns a random text, as a model does. The order then pays at a bank that
// ignores idempotency keys. Clients repeat old keys, cancel orders and add dependents. A schedule pays too.
// Customers also send messages to the keys of a keyed workflow, some of whose runs fail and are retried.
//
// # Rules
//
//   - effect: No order is paid twice. A completed order is paid, and one that was rolled back is refunded.
//   - step: A workflow gets its own children's results, and the detached child of a completed order has run.
//   - key: A key has one task.
//   - message: A key processes each acknowledged message once and in order, and its reply comes from that run.
//   - lost: An acknowledged task exists, unless it is newer than the data that was restored.
//   - unfinished, completion: Every task finishes. Every workflow that nobody cancelled completes, also after a restore.
//   - paused, limit: Nothing starts during a pause or beyond a limit, and the limits end empty.
//   - operation, crash: No valid request fails permanently, and no worker exits.
package orders
