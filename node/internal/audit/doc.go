// Package audit serves and maintains the audit log.
//
// An [Audit] reads, searches, streams and exports the records of every shard. It builds Merkle
// proofs, signs checkpoints together with the peers, archives expired records, prunes the oldest ones
// on request, and repairs damaged journals from the peers.
//
// The ledger writes the records, and package ledger/proof verifies them offline. This package never
// changes a record.
//
// # Design decisions
//
//   - Hashing uses the standard library's SHA-256. Custom assembly saves little CPU time, and third parties rely on
//     these hashes being correct.
//   - Each record is its own Merkle leaf. One leaf per log entry would save little CPU time and would change the
//     proof format.
//
// # Tests
//
//   - Audit records contain no secrets. Run "go test -tags integration ./node/internal/audit/clustertest -run NoSecret".
package audit
