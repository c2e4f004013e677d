// Package merkle hashes audit journals into Merkle trees and signs the tree heads. It runs outside
// the command apply path.
//
// A [Log] follows one shard's journal and stores the tree's hashes in a file that can be rebuilt
// from the journal. After syncing the hashes, it saves a mark: the root at a given size. If the
// hash file does not match the mark on open, it is rebuilt. If the journal does not match the mark
// either, the journal was altered, which is an error.
//
// An [Index] finds records by agent, task or another field. The Log feeds it, so each record is
// read once and indexed while it is still in the CPU cache.
//
// A journal may start after its shard's first record. Its [Floor] then holds the right edge of the
// tree for the earlier records. Existing hashes are kept (64 bytes per record), so that any old
// checkpoint can be proved consistent with a new one, unless the Floor says that they are pruned. A
// node that received the journal after it was trimmed lacks those hashes too ([ErrGap]). Records
// can be written to an [Archive] before they are removed from a journal.
//
// A [Signer] holds the node's Ed25519 key. It persists the signed heads before it returns a
// signature. It signs a checkpoint only if every shard's head is consistent with the last one
// signed, that is, one is a prefix of the other. See [Signer.Adopt] for the exception.
//
// The package starts no goroutines; the owner calls [Log.Advance].
package merkle
