// Package lineage keeps the identifiers of a restored cluster apart from those of its
// source, and from those of other clusters restored from the same source.
//
// Event IDs get a suffix from the restore [History] in the control shard. Raft terms,
// from which fencing epochs and fleet leader terms derive, start at [FirstTerm].
package lineage
