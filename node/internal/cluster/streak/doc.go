// Package streak records the recent failures of each capability, for the health checks.
//
// A streak is the failures of one kind of operation since its last success. It is failing if it has [Threshold]
// failures, or a final failure while nothing has succeeded for a [Window]. One success ends it, and so does a Window
// without failures. Occasional errors among successes therefore raise no warning.
//
// Invariants:
//   - A [Recorder] is only in memory. Every replica records the events of its shards, so a failover loses no streak.
//   - [Merge] counts a failure once, however many nodes report it, and a success on any node ends the streak.
//   - Memory is bounded by [MaxFailures], [MaxStreaks] and maxSuccesses. The oldest failures are dropped first.
//   - Text that is stored with a task is not copied, so an erasure also removes it from the reports.
package streak
