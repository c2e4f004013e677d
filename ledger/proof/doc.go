// Package proof defines the signed and exported forms of the audit log, and verifies them without
// access to the cluster.
//
// FORMAT.md specifies the formats. The testdata directory has test vectors for other
// implementations, and verify.py is an independent verifier that uses only Python's standard
// library.
//
// Each shard's records are the leaves of a Merkle tree (RFC 6962, SHA-256). Nodes sign a
// [Checkpoint] with the size and root of every shard's tree. An export holds the records that a
// checkpoint covers, one per line. [Verify] reads an export in constant memory and reports the
// first fault. A [RecordProof] proves the inclusion of one record.
//
// Archived records are represented by their subtree roots, so the remaining log stays verifiable.
// [VerifyArchive] verifies an archive.
//
// Like package ledger, this package does not access the clock, files or the network.
package proof
