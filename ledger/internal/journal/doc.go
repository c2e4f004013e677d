// Package journal appends a shard's audit records. A [Journal] also holds the shard's record version and ledger format,
// which decide what a record contains.
package journal
