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
//
// # Why not a tlog-checkpoint
//
// A C2SP tlog-checkpoint is the head of one append-only tree, and a witness signs it on request. A Quorate cluster
// has one tree per shard, and its witnesses are its own members. They compare each head with their own replica, which
// is a stronger check than a proof and needs no external service. An export also needs the size of every shard at one
// point in time, which a single checkpoint provides. Quorate therefore uses its own format, which tlog-checkpoint
// parsers do not accept.
//
// # User-supplied data in records
//
//   - Names: fleet, capability, agent, actor, approver, session, stolen from, classification, regulations and rule
//     pack. A request is rejected if one of these appears to contain a secret (ledger.SecretName).
//   - Free text: detail, evidence, old and new. Likely secrets are redacted before the record is written
//     (ledger.Redact).
//   - Payloads: a version 2 record holds only the SHA-256 of a task's input, context, result and agent error. These
//     can therefore be erased without changing the log.
package proof
