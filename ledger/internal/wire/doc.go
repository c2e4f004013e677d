// Package wire defines the ledger's encoding: the primitives and their [Reader], the head of a command, the layout of an
// audit record, and the hash functions whose results replicas compare. None of it may change.
package wire
