// Package promise checks that a cluster keeps the leases of exactly_once tasks for as long as it has promised.
//
// A repeated effect needs a broken promise and a holder that acts in the gap, so counting effects finds few faults.
// A [History] therefore records the responses themselves: every grant, "go", accept and renewal with its sending time and
// its promised end. [History.Check] replays each task's events on a sequential model of that task.
//
// # Order of events
//
// A request takes effect at an unknown time between its sending and its response. The model places each event at the
// end of that interval that favours the cluster: a promise, a report and a cancellation count from their sending, and
// the evidence that a lease has ended counts from its receipt. Epochs order the grants. A violation in this order is
// thus a violation in every order, so the check needs no search, and a slow machine cannot cause one.
//
// All times come from the monotonic clock of one process.
//
// # Rules
//
//   - promise: Before a promised end, no later epoch is granted, no rollback begins, and the task does not end
//     unsuccessfully, unless the holder has reported.
//   - revoked: Before a promised end, no renewal is rejected and no verification begins, unless the holder has
//     reported, or the task is cancelled or has an attempt timeout.
//   - once: A later epoch needs evidence that the earlier holders did nothing: their report, or a verifier's "no"
//     that was read after their promised end. A handoff needs none, but its receiver cannot vouch for the sender.
//   - stale: No lease is granted or renewed after a later epoch was granted, or after the task has ended. A node
//     without a quorum cannot rule that out, so it renews no lease.
//   - effect: An effect happens at most once, even across a restore, and the task's final state agrees with the target.
//   - incomplete: A task ends. It completes, unless it was cancelled or its only hook is a rollback.
package promise
