// Package backup writes and reads the files of `quorate backup`.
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
// Each shard is a snapshot at one log index, and includes every write acknowledged
// before that shard's backup began. Shards are captured at different times, which is
// safe because no operation spans two shards. Each shard's audit hash chain is
// recomputed, in constant memory, both when writing and when reading.
//
// # Limitations
//
// Backups are not encrypted. To restore one, use node.Restore.
package backup
