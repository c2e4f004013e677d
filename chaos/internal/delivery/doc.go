// Package delivery is a workload that checks the promises of docs/understand/guarantees.md. A test maps each sentence of that page
// to its rules, so a new promise needs a new rule.
//
// Each job is one task with a plan: its delivery level, the way in which its first attempt ends, and its hooks and
// their answers. The plans take turns. Clients use plain HTTP and random nodes. They learn everything from responses,
// so a fault may keep a plan's premise from occurring, but causes no violation.
//
// # Rules for every job
//
//   - key: A repeated submission returns the same task, also with another priority or an alias of its level.
//   - key_reused: A different request with the key fails with idempotency_key_reused.
//   - lost: An acknowledged task with a key exists. An acknowledged completion is its final result.
//   - unfinished: The task ends.
//   - approval: An exactly_once task is not leased before its approval was sent, and never after a rejection.
//   - backoff: No retry starts before the policy's delay, or before the failure's retry_after_seconds.
//   - operation: No valid request fails permanently.
//
// # Rules of the plans
//
//   - best_effort: The task fails after one attempt, whatever its retry policy.
//   - retries: An at_least_once task completes or has used exactly its retries. A task without a level has that level.
//
// The other plans make an effect unknown, and share one model. A later attempt needs evidence that no earlier holder
// can have acted, a completion needs the result of someone who has seen the effect, and a rollback needs a reason.
// A violation has the name of its plan's rule, which counts once the plan's premise has occurred:
//
//   - holder: The holder's late result completes the task, and its late "not done" lets it run again.
//   - happened: A verifier's "yes" completes the task, with the verifier's result if there is one.
//   - not_happened: A verifier's "no" lets the task run again.
//   - rollback: Without a verifier, the rollback hook runs, and the task is rolled back.
//   - resolution: A person's resolution takes effect at once, as completed, not done or rolled back.
//   - partial: "partial" starts the rollback hook. Without that hook, the task waits for a person.
//   - inconclusive: After any other answer, the task waits for a person.
//   - early_no: A "no" before the end of a silent holder's lease does not count, and the cluster verifies again.
//   - retry_after: A "no" before the retry_after_seconds of an unknown outcome does not count either. While all clocks
//     are right, that includes the two seconds that the cluster adds.
//   - hook_retry: A verifier that fails is retried, and its failure is no evidence.
//
// # Rules of repetition
//
// An acknowledged request is repeated at another node. If its route takes a batch, it then follows another item.
//
//   - repeated_request: A submission, declaration, keyed message, signal, cancellation or fork gets its first answer.
//   - repeated_report: A completion gets its first answer. Another report is a duplicate, or is rejected.
//   - dead_letter: After a manual retry, a failed task uses exactly its retries again. The same request then has no effect.
//
// # Rules of durability
//
// While no node can fsync its log, the cluster must acknowledge none of these requests; see [Load.LogsStalled]:
//
//   - durable_submit: A submission with a key, at each level.
//   - durable_approval: An approval.
//   - durable_lease: The lease of an exactly_once task.
//   - durable_completion: The completion of an at_least_once or exactly_once task.
//
// # Limits
//
// The workload begins with ledger format 9. A restore ends the checks of all earlier jobs. A wrong clock may shorten a
// backoff, so that rule ends with the first wrong clock. The retention of keys takes a day, so package crossing checks
// it during a site's outage.
package delivery
