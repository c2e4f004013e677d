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
package crossing
