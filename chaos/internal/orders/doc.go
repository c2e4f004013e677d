// Package orders is a workload of one workflow, whose input selects any combination of features. A new feature adds
// a bit to that input, and so meets every other feature and every fault.
//
// An order's first step takes seconds and returns a random text, as a model does. The order then pays at a bank that
// ignores idempotency keys. Clients repeat old keys, cancel orders and add dependents. A schedule pays too.
// Customers also send messages to the keys of a keyed workflow, some of whose runs fail and are retried.
//
// # Mistakes
//
// [Load.StartMistakes] adds scenarios of users' mistakes, once the cluster has ledger format 9:
//
//   - duplicate: Several workflows share an effect or a child workflow. Any of them fails, is cancelled or is rolled back.
//   - reorder: A purchase is cancelled during its payment, and submitted again.
//   - erasure: A completed child with undo steps is erased, and its parent is cancelled.
//   - booking: A workflow is cancelled while the request of a step with an undo is in flight.
//   - wire: A worker without an SDK reports a plain failure after the bank has charged.
//   - bill: A keyed run fails after its payment, and is retried after the key's state has changed.
//   - tenant: A fleet with a key's state, unread messages and an open workflow is purged and created again.
//
// The cluster may refuse the erasure, the retry, and the purge while a workflow owes an undo. A violation comes with
// the journal of its scenario. For a scenario that a restore has cut short, only repeated effect keys are checked.
//
// # Errands
//
// [Load.StartMistakes] also adds tasks that cause a payment without a step: by a submission from a handler or a script,
// a declared action, another task or a keyed message. Half of these payments have a verifier, and their errands are
// submitted again after a restore. An operator resolves the others from the bank's books.
//
// # Rejected orders
//
// From ledger format 9, [Load.StartMistakes] also adds orders that pay a deposit and then fail. Their refund is an effect
// with a verifier. All of them are submitted again after a restore.
//
// # Rules
//
//   - effect: No order or errand is paid twice. A completed order is paid, and one that was rolled back is refunded.
//   - step: A workflow gets its own children's results, and the detached child of a completed order has run.
//   - key: A key has one task.
//   - message: A key processes each acknowledged message once and in order, and its reply comes from that run.
//   - lost: An acknowledged task exists, unless it is newer than the data that was restored.
//   - unfinished, completion: Every task finishes. Every workflow that nobody cancelled completes, also after a restore.
//     A valid purchase completes when its duplicate fails or is rolled back.
//   - paused, limit: Nothing starts during a pause or beyond a limit, and the limits end empty.
//   - books: A payment is charged at most once, and a charge is refunded at most once. It stands if and only if one of
//     its callers has completed.
//   - refund: The deposit of a rejected order is refunded at most once, also across restores.
//   - blocked: Every scenario ends, so a retry never blocks its key.
//   - tenant: A purged fleet leaves nothing to its next tenant.
//   - operation, crash: No valid request fails permanently, and no worker exits.
//
// [Load.Checks] counts each rule's checks. A pause counts only if it has held a task back.
//
// # Running it
//
// "make sim-cluster SEED=1 SEEDS=200" runs this workload. A seed takes 10 to 20 CPU seconds, and fixes the operations
// but not their interleaving. Failed seeds leave logs in bin/sim-cluster.
package orders
