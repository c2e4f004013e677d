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
//     acknowledged pause, change or deletion fires under the old definition. No definition is planned with a
//     reading of the clock that predates it.
//   - The work for one schedule is bounded by api.MaxScheduleCatchUp, however far the clock has jumped.
//
// # Design decisions
//
//   - A schedule's definition is a resource in the control shard. apply, export, backups and the audit log need no
//     further code. Schedules have their own space, because submitters write them.
//   - Its progress is a row in the shard of its tasks (ledger/task/schedules.go), and one command creates a task and
//     advances the row. Progress in the control shard would need two commits, joined by an idempotency key. Retention
//     may delete that key after a minute, and a backup captures the two shards at different times, so a time could
//     fire twice. Each firing would also write to the control shard.
//   - The row is opaque to the ledger, and guarded by its version and the leader's term. Replicas need no calendar
//     and no time zone database to agree.
//   - robfig/cron only parses. cron.Times (cron/times.go) finds the times. The library skips a time in a daylight
//     saving gap, and repeats one in the repeated hour.
//   - A triggered run is an ordinary submission of the caller, and leaves the progress alone. Only the idempotency key
//     joins it with the runner's own task for that time.
//   - The progress lists the times that a restore skipped, and the definition those that a person has dealt with, so
//     that only the runner writes the cursor, and a dismissal is authorized and audited like any other change.
//
// # Tests
//
//   - A scheduled time fires at most once and has a recorded outcome, through leader changes, partitions, retention,
//     restores and wrong clocks. Run "go test -tags integration ./node/internal/work/schedule/...
//     ./node/internal/work/clustertest"
//     (test files schedule*).
package schedule
