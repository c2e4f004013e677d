// Package wal implements the write-ahead log that holds the raft entries and hard
// states of all shards in a process. Its files are written sequentially and recycled.
//
// A [Batch] is written as one atomic record. Append assigns it a position and makes
// it visible, and Wait blocks until it is durable. The first waiter writes and syncs
// for all others (group commit), so the package needs no goroutine. Small values are
// kept in memory and rewritten at the start of each file. For entries, memory holds
// only their locations.
//
// # Files
//
// A file's name is its first log position as sixteen hexadecimal digits, plus ".wal".
// Positions never repeat. A file is a sequence of 8-byte aligned, little-endian records:
//
//	offset  size  field
//	0       4     CRC32C of the rest of the header
//	4       4     header CRC32C of the previous record, which rules out stale data
//	8       4     CRC32C of the body
//	12      4     length of the body
//	16      8     position
//	24      8     durable position of the log when the record was written
//	32      …     body: changes, see batch.go
//
// A full file is synced before the next one is started. An invalid record is treated
// as an unacknowledged torn write only if it is in the last file and no later data
// shows that it was durable or completely written (end_mark.go). Any other invalid
// record is corruption, which Open can skip (gaps.go).
//
// A file is released once it has no live entries. The few live entries of a rarely
// written shard are moved to the end of the log (reclaim.go). Released files are
// recycled, because overwriting halves both the fsync cost (see aheadBytes) and the
// kernel's page cache cost. At most sixteen spare files are kept, and unused ones
// are deleted. [Log.Shrink] deletes all of them, and [Log.Purge] replaces every file.
//
// # Why not Pebble
//
// Pebble copies each entry into a memtable and, unless the entry is truncated within
// two seconds, into a table that is later compacted. It also wakes two goroutines
// per fsync.
package wal
