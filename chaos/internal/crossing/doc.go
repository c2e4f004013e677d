// Package crossing is a workload of tasks and effects that cross a site's link in both directions. Its mock workers
// count their runs outside the clusters and ignore idempotency keys, so they see every repeat.
//
// Each [Load] has a target and workers of its own. A scenario that runs only some of its tasks uses two loads.
//
// # Rules
//
//   - effect: An effect runs at most once, and has run if and only if it is completed. An ordinary task has one copy,
//     which runs again only after a fault of the cluster that runs it.
//   - result: An acknowledged task exists and ends in the expected state. A completed task has run, and has its own result.
//   - unfinished: Every task ends. Effects have verifiers, so none may stay unknown.
//   - payload: A worker gets only keys that were submitted.
//
// [Keys] has two more rules, whose full names start with "retention":
//
//   - ordinary_key: A key deduplicates for 24 hours after its task has ended.
//   - effect_key: The key of an exactly_once task deduplicates for 90 days, also after that task is deleted.
package crossing
