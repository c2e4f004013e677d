// Package sim is a deterministic, single-threaded simulation of raftstore clusters.
//
// [Run] drives real [raftstore.Replica]s, real raft and a real state machine: the ledger for a
// quarter of the seeds, and simple registers for the rest. [Search] runs many seeds. The environment
// is simulated:
//   - The network drops, delays, duplicates, splits and reorders messages, and cuts links in one or
//     both directions.
//   - Disk writes are volatile until synced, and partly survive a crash.
//   - Nodes have skewed clocks, pause, crash at any call and restart.
//   - Leadership is transferred, checkpoints truncate logs, followers catch up from snapshots, and
//     members are added, promoted, removed and re-added.
//   - For half of the seeds, log tails are corrupted, disks are replaced by older copies, and
//     fsyncs fail, leaving readable data that is not durable.
//
// # Invariants
//
// After every relevant message, append, apply or restart:
//   - Election safety: a term has at most one leader.
//   - A node votes at most once per term, even across crashes.
//   - Log matching: an index and term identify one entry.
//   - Leader completeness: a new leader has all committed entries.
//   - A leader has at most one pending configuration change.
//   - All replicas apply each command once, in the same order, with the same outcome, and have
//     equal digests at equal applied indexes.
//   - A vote, a request for votes and an acknowledgement of entries are in the sender's synced log.
//   - An acknowledged command is durable on a majority. A rejected command is never applied.
//   - Reads and writes are linearizable.
//   - An offered task has one holder, and former holders cannot act on it.
//   - A reservation has one holder, and a fleet's term one leader, for the full duration granted.
//   - All shards together never exceed a concurrency or rate limit, and no slot outlives its task.
//   - While shards are added, a key has one task, and no child is lost; see growth.go.
//   - The end of a verification period releases the new effects, and no restored one; see growth_verification.go.
//   - A callback's URL serves one job, and only its own calls reach the handler, once each; see callbacks.go.
//   - A message is kept until it is read or expires, and is not delivered after that.
//   - A step, signal or file keeps its first value.
//   - After a checkpoint, a snapshot or a restart, a task has its input, result, affinity and steps.
//   - Storage reopens after any crash.
//
// Once the faults stop, within a bounded time:
//   - Every shard has a leader known to its voters and their state machines.
//   - All replicas converge, and every request gets a response.
//
// Log indexes order all operations. To check linearizability, it is enough that no operation is
// ordered before one that had completed when it started.
//
// A violated invariant is reported as a [Failure], which includes a command to replay it. [Plants]
// are deliberate bugs; the tests check that the simulation finds each one.
//
// # Not simulated
//
// The store's goroutines, Pebble and real files are tested in package raftstore, on a file system
// that simulates crashes. This package models the store's checkpoint, truncation and snapshot
// installation steps.
package sim
