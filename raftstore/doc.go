// Package raftstore replicates commands with etcd raft and applies them durably, with one raft group per shard.
//
// # Types
//
// A Replica is one member of a raft group. It is synchronous, has no goroutine or clock, and does I/O through Log and
// callbacks. A Store runs one Replica per shard on top of a write-ahead log, a Pebble database and journal files. An engine is
// a goroutine that drives several replicas, so that they share log writes, fsyncs and network writes. The caller provides a
// Transport and, for each shard, a Machine that turns commands into state and outcomes.
//
// # Life of a command
//
// Store.Propose queues the command in the shard's mailbox. The engine batches queued commands into an entry, proposes it and
// sends it to the followers. It applies earlier committed entries while the local fsync runs. Once a quorum has synced the
// entry, Machine.Apply updates memory and appends to the Journal, and Done receives the outcome.
//
// Every two seconds, once Config.CheckpointMinBytes are applied, Machine.Freeze captures the changes. A background writer syncs the journal and ingests the changes and
// the applied index into Pebble. Only then is the log truncated. After a crash, the Machine is restored from this checkpoint
// and the log is replayed. Backup streams a checkpoint. A Seed creates a new cluster from backups or from a Survivor.
// A Rescue rebuilds a damaged store that has no peers.
//
// # Directory
//
//	log/      raft entries and hard states of all shards (internal/wal); the only files synced per command
//	state/    state checkpoints in Pebble, written only by ingestion; for state/spare, see spares.go
//	journal/  64 MiB files per shard; the checkpoint defines the valid range, and replay appends the rest
//	marks     high-water marks of the logs, stored outside the log
//	staging/  unfinished tables and snapshots; emptied at open
//	removed/  journals of dropped replicas
//
// # Invariants, and the code that enforces them
//
//	no acknowledgement precedes a quorum's fsync             Replica.handleReady (responses follow Log.Sync)
//	a leader's term is durable on its own disk               Replica.handleReady (vote requests follow Log.Sync)
//	entries are applied once, in order                       Replica.apply, stateDB.write
//	the applied index and the state are written atomically   stateDB.write (one Ingest per checkpoint)
//	the journal is durable before its entries are truncated  stateWrite.prepare, stateGroup.next
//	journal files are deleted only after a checkpoint        Store.TrimJournal, journal.drop, journal.pin
//	the log is truncated only up to durable state            shard.checkpointWritten
//	a command fails definitely only if it cannot commit      pendingBatches.take, Replica.failUnlogged
//	Lead follows an applied entry of the leader's term       Replica.apply
//	reads are never stale, even with one voter               Replica.startReads
//	a replica with a damaged or stale log does not vote      disk.salvage, Replica.attachKnownPosition, doubt.go
//	lost history is reported before any new command          lost_history.go
//	a bad sector and a bad checksum are the same damage      tableReads, stateReader.failed
//	log corruption is detected                               wal.Open (chained checksums, durable positions)
//	damage below the checkpoints costs nothing               log_gaps.go
//	data of another raft ID is rejected                      disk.identify, readMarks
//	snapshot installation is atomic                          readSnapshot, shard.install, shardLog.finishInstall
//	raft learns each snapshot's result; later entries stay   shard.startStream, shard.retained
//	a seeded cluster reuses no vote or epoch of its source   Seed.writeLog (new IDs, termRaise, a first entry)
//	a failed fsync stops the store; reopening rewrites data  pebbleLogger.Fatalf, Store.fatal, wal.Log.resync
//	a replica whose state differs from the majority stops    digest.go
//	a replica stops if the leader lacks a committed entry    Replica.contradicted, lineage
//	one tagged membership change runs at a time              Replica.proposeChange, Replica.assignChange
//	no membership change may block the group                 Replica.validateChange
//	a re-created replica honors its earlier votes and acks   disk.dropReplica, disk.create, Replica.excludedFromElections
//	erased data leaves all files, also after a crash         purgeQueue.after, Store.purge
//	the pins of a backup show all shards at one instant      pin.go
//	every Done is called exactly once                        mailbox.close, Replica.Stop
//
// # Goroutines
//
//	name                owner   exits
//	engine.run          Store   on Close, after the final checkpoints; immediately on a fatal error
//	sync waiter         engine  with the engine; so does the installer, or earlier once the snapshot is installed
//	tick, marks, space  Store   on Close; so do reclaimLoop, purgeLoop and decayLoop
//	checkpoint          shard   when the checkpoint is written; Close waits for it
//	reclaim             shard   when the emptied key ranges are compacted or Close cancels it; Close waits for it
//	sender              shard   when the snapshot is sent or Close cancels it; Close waits for it
//	scan reader         Scan    with its long scan, which waits for it (scan_ahead.go)
//	guard               Store   with the guarded call (Open, Bootstrap, Close), or on a fatal Pebble error
//
// # Performance
//
// Three stores in one process, on two cores with a real disk, commit about 500,000 128-byte commands/s with 8,192 in flight
// and 90,000/s with 64. A single command takes 0.41 ms at p50 (go test -bench .).
// The leader sends entries before its own fsync completes, which saves a round trip. Engines complete tasks with lower
// latency than a goroutine per shard.
//
// # Limitations
//
// The package does not route requests or decide membership. It knows peers only by raft ID, and the caller drives Change,
// Create and Drop. Corruption of a log's last record within a second of a power loss is indistinguishable from a torn write.
//
// # Design decisions: the log
//
//   - The Raft log is a custom write-ahead log (internal/wal/doc.go), not Pebble. Each entry is written only once,
//     which raises throughput and lowers tail latency.
//   - Log files are pre-zeroed and recycled (internal/wal/reclaim.go). An fsync after an overwrite is faster than an
//     fsync after an append.
//   - Large entries are copied before they are written. Avoiding the copy saves almost no CPU time, and a file system
//     may modify the buffer.
//   - The Raft loop pipelines entries and does not wait for fsyncs. Waiting increases latency. A deeper pipeline than
//     the current one gains nothing.
//   - Entries are proposed as soon as there is work. A batching delay saves CPU time but increases latency.
//   - Followers learn the commit index with the next append, or after 1 ms. This avoids one message per commit.
//   - Followers apply each command immediately. Agents read task inputs from the follower that they are connected to,
//     and delayed batches save little CPU time.
//   - All shards share one timer tick. An idle node's CPU time comes mostly from wake-ups.
//
// # Design decisions: checkpoints and snapshots
//
//   - A checkpoint is encoded in parts of 64 tasks, yielding after each part. Larger parts hold the state lock long
//     enough to delay command application.
//   - Only the apply goroutine queues for the state lock; other goroutines retry. Command application is blocked much
//     less often.
//   - Replicas stagger their checkpoints (pace.go). Simultaneous checkpoints increase tail latency.
//   - Pending checkpoints of all shards share one Pebble ingestion. With many shards, this lowers tail latency.
//   - Tables are split by row type and time (table_tops.go), and keys are grouped into eras
//     (ledger/task/store_checkpoint.go) of a million tasks. Compaction rewrites far less data.
//   - Key tables are compacted rarely and searched through filters with 24 bits per key. Frequent compaction costs
//     more CPU time, and smaller filters cause more disk reads. The cost is up to 512 open tables per node, or 128
//     with a memory budget of 32 MiB or less.
//   - Large files are written through the page cache, 512 KiB at a time. The log's fsyncs would otherwise wait for a
//     large backlog of dirty pages. Direct I/O is slower.
//   - Raft probes a follower without large entries (probe.go). It repeats a probe after every heartbeat response.
//   - The sender yields after each chunk. This preserves more of a saturated leader's throughput.
//   - Chunks that compress poorly are sent uncompressed. Compressing them costs CPU time and saves almost no
//     bandwidth.
//   - A returning replica receives only the missing part of the audit journal. The replica reports its journal's
//     length and checksum, so the rest need not be resent.
//
// # Log retention
//
// A shard keeps some of its Raft log, so that a lagging replica can catch up without a snapshot: 512 entries and
// 128 MiB, or 1/32 of the disk budget for all shards together. For a replica that responds, it keeps 4,096 entries
// and four times the bytes. While space is tight, other replicas get an eighth of the bytes.
package raftstore
