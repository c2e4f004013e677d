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
// # Removal
//
// A shard keeps a leaving voter while a new node is about to take its place. The removal proceeds without the new node
// if that has not joined 10 s after its admission, or if either node has been disconnected for 10 s (longer with the
// wan profile).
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
//   - A full shard rejects the new tasks whose idempotency key, affinity or parent belongs to it. An SDK that
//     generated the key takes the spare key that the rejection offers (work/tasks/spare_keys.go).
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
//
// # Design decisions
//
//   - The default is one task shard per four processors. More shards increase latency on small machines.
//   - A cluster adds empty shards (ledger/shard/generations.go) and never splits one. A task's ID and audit records
//     name its shard. Tasks finish, so it is enough to send new keys elsewhere.
//   - An old shard commits a fence (ledger/task/fence.go). It then replays the keys that it has, and creates only
//     those that it still owns. Any fenced replica can prove that a key is absent, without a quorum or a write.
//   - The check for a key is exact, not only a Bloom filter. A false positive would record a rule's decision for a
//     task ID that is never used.
//   - New shards are announced (growth.go) only after they have leaders. Readiness and lists need every announced
//     shard.
//   - Every member stores the announcement before the first old shard is fenced. Otherwise each list, erasure, quota
//     and task ID would need its own check for a stale shard count. The price is that a member that is down delays
//     growth.
//   - The keys of schedules and forks have owners that growth does not change. Both are created in a given shard, and
//     a repetition must derive the same key.
//   - A new shard inherits its parent's record of lost history. A restore or a salvaged log repeats the fences. An
//     effect could otherwise run again without verification, or a key get a second task.
//   - One extra node causes growth only after an hour. It cannot be told from a replacement, and growth cannot be
//     undone.
//   - There are at most 64 task shards. An event ID takes 70 characters per shard and must fit in an HTTP header.
//
// # Tests
//
//   - A key keeps its one task while the cluster adds shards. Run
//     "go test -tags integration ./node/internal/admin/clustertest -run Growth".
//   - Replicas move away from a dead node. Run "go test -tags integration ./node/internal/admin/clustertest -run TwoOfFive".
//   - With replication factor 5, five nodes survive any two failures, and a change survives one. Run
//     "go test -tags integration ./node/internal/admin/clustertest -run 'FiveReplicas|Replication'".
//   - A node that lost its disk rejoins, but never replaces a live node or forms a second cluster. Run
//     "go test -tags integration ./node/internal/admin/clustertest -run 'Rejoin|LostMajority'".
//   - The Kubernetes manifest is valid, and its pods recover. Run ".ci/run kubernetes".
//   - Node removals can run concurrently. Run
//     "go test -tags integration,e2e ./node/internal/admin/e2etest ./node/internal/admin/clustertest -run Removal".
//   - A new ledger format is used only after every node supports it. Run
//     "go test -tags e2e ./node/internal/cluster/e2etest -run UpgradeWaitsForAll".
package members
