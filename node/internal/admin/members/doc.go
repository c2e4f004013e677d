// Package members manages cluster membership and replica placement.
//
// The control shard records the members and the placement of each shard. Every node has a replica
// of the control shard, as a voter or a learner. The administrator (admin.go) runs on that shard's
// leader and moves replicas toward their placement in idempotent steps. A node without a replica of
// a shard forwards requests to its leader, which it learns from the other nodes.
//
// The replication factor is part of that record (replication.go). A node that lost its data can take
// over its node ID under a new raft ID (replace.go).
//
// [Members] also balances leadership and diagnoses leaderless shards. It never modifies tasks.
package members
