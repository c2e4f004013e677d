// Package schedule submits tasks at the times of cron expressions.
//
// A schedule has two parts. Its definition is a resource in the control shard. Its progress is a
// ledger.ScheduleCursor in one task shard, which also receives all of its tasks. That shard's leader runs the
// schedule: definition.plan decides, without I/O, and the runner commits the decision.
//
// # Invariants
//
//   - A task and the progress past its time are one ledger command, which requires the cursor's version and the
//     leader's term. No time fires twice, whatever happens to leaders, to retention or to the idempotency key.
//   - Progress passes a time only together with its outcome: fired, skipped or rejected.
//   - The runner reads the clock, then catches up with the control shard, then fires. No time after an
//     acknowledged pause, change or deletion fires under the old definition.
//   - The work for one schedule is bounded by api.MaxScheduleCatchUp, however far the clock has jumped.
//
// # Wrong clocks
//
// Schedules follow the median of the nodes' system clocks.
//
//   - The clocks jump forward: The skipped times are missed times, so a jump of years fires at most one task, or
//     1,000 with "missed: all".
//   - The clocks are corrected afterwards: The schedule returns to the real time. It does not repeat the times
//     that fired under the wrong clock.
//   - The clocks go back by up to a day: The schedule waits until they reach its next time.
//   - The clocks are more than a day behind the ledger, as after a boot without a battery clock: The schedule
//     follows ledger time until they are synchronized.
package schedule
