// Package bare is a replication-only node for benchmarks. It runs raftstore's shards over the peer
// transport with a counting state machine, so it measures the cost of a command without the
// scheduler, leases or API. The log, the quorum fsync before each response, state checkpoints and
// truncation are the same as in a full node.
package bare
