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
//
// # Replacement
//
// One step, audited as node_replace, gives the node a new raft ID and permanently removes the old one. The
// new node waits if the previous one was connected to the control shard's leader in the last 10 s (longer
// with the wan profile), or is connected to another member. If the previous node was only cut off and
// returns later, its connections are rejected, and it exits.
//
// # Growth
//
//   - A full shard rejects its share of new tasks. Only submissions without an idempotency key, affinity
//     or parent go to another shard instead; the SDKs and the CLI always send a key.
//   - If most nodes of a new shard are lost permanently, neither growth nor a node removal can finish.
//     Until that shard is announced, the old ones keep serving, and a backup and restore ends the growth.
//   - A request with an idempotency key first reads one replica of each shard that formerly owned the key.
//     If all replicas of such a shard are down, the request gets no_leader.
//
// # Zones
//
//   - A node without --zone counts as a zone of its own. So does the new node in the forecast of "quorate
//     node add".
//   - With fewer than two zones, the nodes form groups of three (five with factor 5), which leftover nodes
//     enlarge. Each task shard stays within one group, so six nodes survive 9 of the 15 failures of two
//     nodes.
//   - Zones and groups apply from ledger format 4 on. A cluster of six or more nodes may move replicas
//     when it adopts that format.
//
// # Leader placement
//
// A commit takes one round trip from the leader to its nearest quorum, so a shard's replicas compare this
// latency. A node with at most 1.5 times the best, plus 10 ms, takes its share of the leaderships. A node
// with more than twice the best, plus 20 ms, hands them over; it still votes, and can win an election.
//
// A round trip is the minimum of the recent pings, so a slower link is noticed after 12 s with lan and 30
// s with wan.
package members
