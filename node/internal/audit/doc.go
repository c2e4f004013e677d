// Package audit serves and maintains the audit log.
//
// An [Audit] reads, searches, streams and exports the records of every shard. It builds Merkle
// proofs, signs checkpoints together with the peers, archives expired records, prunes the oldest ones
// on request, and repairs damaged journals from the peers.
//
// The ledger writes the records, and package ledger/proof verifies them offline. This package never
// changes a record.
package audit
