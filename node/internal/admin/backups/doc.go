// Package backups serves shard backups from any member, takes scheduled backups, and keeps track of
// their outcomes. Package node/backup defines the file format.
//
// # Schedule
//
// A schedule belongs to a directory, not to a leader: a backup is due if the directory's newest one is
// older than the interval. A restart therefore causes no extra backup, downtime causes one, and nodes
// that share a directory take turns under a file lock.
//
// # Invariants
//
//   - Scheduled backups are ordered by the sequence number in their names, never by a clock.
//   - A file is deleted only if it has the name of a scheduled backup of this cluster, verifies, and at
//     least Schedule.Keep newer ones verify, including one that was just written and synced.
//   - A backup does not use the free space that the node has reserved on its own disk.
//
// # Outcomes
//
// The control shard stores the latest success and the latest failure of each node's schedule, and of
// all other backups together. Metrics and the health check read them from the local replica.
//
// Each outcome is audited as backup or backup_failed, and logged as "backup complete" or "backup failed".
// "quorate doctor", the quorate_l5_backup_* metrics and two alerts report the last backup and failures,
// also after a restart.
//
// # Retries and old files
//
//   - A backup starts when the directory's newest one is an interval old or missing, and the cluster has a
//     quorum. Missed backups are skipped, and a restart causes no extra one.
//   - A clock correction causes at most one extra backup.
//   - After a failure, the node retries after 10 seconds, and doubles the delay up to an hour or the
//     interval.
//   - While backups omit damaged payloads, the newest one that omits none is kept in addition to
//     --backup-keep.
//   - The node neither counts nor deletes manual backups, renamed or unrelated files, files that do not
//     verify (it logs a warning), or backups of other clusters, including the one that this cluster was
//     restored from.
//
// # Tests
//
//   - Scheduled backups follow their interval, and retention deletes only complete backups of the cluster. Run
//     "go test -tags integration ./node/internal/admin/clustertest" (test files backups*).
package backups
