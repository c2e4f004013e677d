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
package backups
