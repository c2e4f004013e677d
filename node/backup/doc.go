// Package backup writes and reads the files of `quorate backup`.
//
// Backups are not encrypted. To restore one, use node.Restore.
//
// # File format
//
//	magic "QBKP", version u8 (1)
//	frame: the [Header] as JSON
//	for each shard, starting at 0: length u64, CRC-32C of the length u32, and a
//	raftstore snapshot stream of that length
//	frame: the [Manifest] as JSON
//	end of file
//
// A frame is a u32 length, a u32 CRC-32C of the payload, and the payload. Numbers
// are little-endian. A stream has a checksum per chunk and an overall checksum. The
// manifest records each stream's SHA-256, index, size and audit head. A file is
// written under a temporary name, fsynced and renamed. [Stream] writes the same
// bytes to a pipe.
//
// # Guarantees
//
// A backup shows all shards at one instant, however slowly it is read, and includes every write acknowledged before it
// began. Writes wait for that instant for about one round trip between the nodes, and at most for 0.8 s or two round
// trips. After five missed tries, that limit doubles twice, and then the backup fails with backup_too_slow.
//
// The nodes keep the instant's files until the last shard is fetched, or for two minutes after the client has died.
// They free no space meanwhile, so a node whose disk fills up gives up the instant.
//
// While a shard's leader or the contacted node runs an earlier release, the shards are
// copied one after another. [Manifest.Consistent] is then false, and "quorate backup" and "quorate backup verify" warn.
//
// Each shard's audit hash chain is recomputed, in constant memory, both when writing and when reading.
//
// # Temporary files and missing data
//
// A backup to a pipe passes one shard at a time through a temporary file in TMPDIR, or beside the admin
// socket if TMPDIR is not writable.
//
// If trust scores cannot be replicated within 10 seconds, as during an upgrade, the backup still succeeds.
// The node's log and "quorate doctor" then say what it may lack.
//
// # After a restore
//
//   - A compliance report names the lost period in its caveats.
//   - A rate limit allows no start for one window, because its starts after the backup are unknown.
//   - New webhook events and push notifications get IDs that the old cluster never used. Event stream
//     cursors from the old cluster are rejected with bad_event_id.
//   - Epochs, message numbers and fleet leader terms start above those of the old cluster and of earlier
//     restores. They are derived from the clock of the host that runs restore, which warns if that clock
//     is behind the backup.
//
// New effects of a restored task and of its descendants are verified too. A chain of detached children or
// submissions leaves that doubt once its durable sleeps and start delays add up to more than the lost period, because
// the old cluster cannot have come that far. A chain without either stays in doubt until you submit its
// next task from outside any task. For seven days, every other effect that has a verifier is verified as well.
//
// Survivors and inconsistent backups have shards of different moments, which reconcile their links when they start:
//
//   - Child: The parent asks for the outcome again, and repeats a lost cancellation. A child that is newer
//     than its parent's copy keeps running, and the parent finds it by its key. If the parent now makes another
//     request, its step fails with an error that names the lost history.
//   - Loop of detached children: A lost child that completed after its parent is created again, so that
//     the loop continues. Its parent is not listed as in doubt. A shard that starts empty repeats no
//     completed child.
//   - Dependency: The task asks for the outcome again.
//   - Session rollback: It continues. Steps that it has passed count as rolled back. An effect in doubt is
//     rolled back only if its verifier finds it.
//   - Limit: The tasks ask for their slots again.
//   - Webhook: Delivery continues from the last record that was kept.
//
// A rollback that no shard remembers can run again, as any at_least_once task can. So can one that a
// worker leases before the shards have reconciled. A lost child that completed before its parent does not
// run again, so its own lost children are not created again.
//
// A shard whose damaged log is accepted with accept-lost-entries is treated in the same way, but the
// cluster keeps its ID, format and certificates. While the cluster is held at format 3, that covers only
// open effects, lease and reservation epochs, limits and schedules, and the retry of an older effect is
// rejected until you release the format.
//
// # Restoring from damaged survivors
//
// Two flags of quorate restore accept the loss of data that no copy has:
//
//   - --skip-damaged: Rows of a table, the end of a log, or an audit journal. The rest is restored.
//     restore lists the tasks that are lost, and those that lost a payload or a finished step: 50 of each
//     per shard, or all with --json. If a lost task is submitted again with its key, its effects are
//     verified first. If the key is lost too, that applies for a day to all keyed tasks of its shard,
//     fleet and capability (of its whole shard, if the audit log may lack the task), and for 90 days to a
//     request with the same unsalted digest. A damaged journal is left out up to the shard's last
//     checkpoint, and lost tasks that only it names are then just counted.
//   - --accept-lost-shards: A task shard that no survivor holds, or whose checkpoint record is damaged.
//     The shard starts empty.
package backup
