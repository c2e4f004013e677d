// Package prune deletes finished data before its retention ends, when a majority of its replicas needs the space.
//
// Package raftstore measures the space and reclaims garbage under either policy. If the node is still short of its
// margin, the policy prune deletes the journals of removed replicas and the archives inside the data directory. It then
// deletes finished tasks and audit records by age, whatever their retention. Tasks are evicted through the log, and so
// on every replica. Audit records are deleted only on this node.
//
// Under either policy, a [Service] trims completed tasks if unfinished ones would otherwise run out of space.
//
// It never deletes an unfinished task, a task that one still needs, or an idempotency key. If those fill
// the disk, the node rejects new tasks.
//
// docs/reference/disk-limits.md lists the levels at which requests are rejected.
//
// # Reclaiming
//
// Space is tight when less than a third of the usable space, and less than 1 GiB, is left before new tasks
// are rejected. Under either policy the node then shortens its Raft log, deletes spare log files and
// compacts deleted rows. This needs no write and no restart, so a full node accepts tasks again within 30
// s after retention has expired enough of them.
//
//   - A compaction writes its output before it deletes its input. It can exceed the budget for a moment,
//     and is skipped if the file system lacks the space.
//   - A node that receives a snapshot holds two copies of that shard until it is installed. While a node
//     transfers a snapshot or a backup, it neither compacts nor prunes.
//
// # Pruning
//
// The oldest data goes first. Audit records go by whole journal files, together with their hashes.
// Messages, reservations, task logs and stored configuration have fixed limits.
//
// A task without a key, steps or a payload of 2 KiB leaves only its audit records. The early_deletion
// check of "quorate doctor" counts the pruned tasks, and warns for a day after the last one.
//
// A minority with a full volume, a smaller disk budget or a smaller memory budget deletes no task. It
// transfers its leaderships, so that the others keep accepting work, and "quorate doctor" reports it. It
// keeps replicating, also beyond its budget, and stops if its volume fills up. Under prune, it deletes its
// own audit records for its budget, but not for another program's files.
//
// # What remains verifiable
//
// Before a node prunes records, a majority of the nodes signs an audit checkpoint that covers them. The
// node keeps that checkpoint and the roots of the pruned subtrees. Snapshots and backups include both, and
// "quorate ledger archive --list --json" shows the checkpoint.
//
//   - "quorate ledger verify", exports and inclusion proofs work for all remaining records.
//   - Consistency proofs work from any checkpoint that is not older than the first remaining record. An
//     external auditor must therefore fetch checkpoints more often than the node turns over its log.
//   - A request for a pruned record, or for a proof from a pruned size, fails with records_archived.
//   - A node that was away while everything it had signed was pruned continues from the majority's
//     checkpoint, and logs a warning.
//   - A webhook that falls behind the pruned records counts them as lost.
//   - With "--audit-level log" there are no hashes, and no checkpoint is signed.
//
// # Trimming completed tasks
//
// When tasks are unfinished and half of the disk headroom is used, the oldest completed tasks lose their inputs,
// contexts and step values of 256 bytes or more, until the headroom is back. This happens under either policy. Such a
// task has pruned set, and early_deletion counts it. It keeps its result, files, answers and key, and its input if it
// declares a rollback. Failed and cancelled tasks keep everything for a retry.
//
// # Tests
//
//   - Disk usage stays within the budget, a pruned audit log verifies, and a backlog leaves headroom. Run
//     "go test -tags integration ./node/internal/admin/prune ./node/internal/admin/clustertest" (test files prune*).
//   - One node's shortage deletes and blocks nothing, keys outlive pruned tasks, and steps continue on a full disk.
//     Run "go test -tags integration ./node/internal/admin/clustertest -run 'Minority|Outlive|StepsDrains'".
//   - The cluster survives a full or lost disk under load. Run "go test -tags e2e ./chaos -run 'DiskFull|LostDisk'".
package prune
