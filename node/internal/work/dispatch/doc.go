// Package dispatch matches ready tasks with agents.
//
// A task is queued in the scheduler of its shard's leader (enqueue.go), and an agent's lease call runs on any node
// (lease_call.go). Package sched defines the order. Every queued task becomes a lease in leaseHandles, which applies
// the rules, and commits the lease first if it belongs in the log (leaselog.go).
//
// # How a task reaches an agent
//
//   - Local take. The agent's node leads the shard, and takes from its own scheduler.
//   - Credit (credits.go, grants.go). The agent's node lends free slots to another leader. While one node leads all
//     task shards, the credit stands there until a task arrives. Otherwise the leaders announce their queues
//     (announce.go), and the credit goes to the best one (fronts.go).
//   - Search (routing.go). Before it leases a single task, the leader passes it to an idle agent that is better at its
//     capability, or that has not failed it (other_agent.go).
//   - Steal (steal.go, lifelines.go). An idle agent gets tasks that another has prefetched and not started.
//
// A task that prefers an agent waits in that agent's lane (affinity.go, lanes.go), which local takes and credits read
// like any other queue. During an upgrade from ledger format 3 or earlier, a request replaces the credit
// (remote_lease.go).
//
// # What each path gains
//
// Single runs on three nodes with one path switched off. Each pair of figures is for one task shard and for four.
//
//   - Search. "bench routing --tasks 1500" falls from 0.94 of the oracle's success to 0.65 and 0.74.
//   - Lanes. Warm starts in "bench affinity" with 24 agents fall to 3 % in both layouts, as without affinity.
//   - Standing credits save a round trip per task: 0.4 ms of 3.5 on loopback, in "bench fleet --rate 300 --agents 30".
//     They do not change throughput. Nodes of e3ee4be also send them.
//   - Credits for one queue keep the order across leaders, and steals keep a prefetched task from waiting behind a
//     slow one. These benchmarks show no gain from either.
//
// No path changes the throughput of "bench fleet" by more than the 25 % between two runs. Without searches, lanes or
// steals, the median latency at 300 tasks a second is no lower.
//
// # Choice of the agent
//
//   - A search asks all nodes about the best 32 agents that rank higher by a hundredth of the sum of the ranking
//     weights. A node waits up to 50 ms for an agent that has just finished a task.
//   - There is no search if a lease call takes several tasks, or if the queues have a task for each better agent. A
//     node runs 32 searches at once, each for up to 250 ms, and 100 per second that find nobody.
//   - Among 32 or more capable agents, a node searches 20 times a second, in bursts of 200. Other tasks go to the
//     best of 32 agents that wait at the leader. A standing credit needs a lead of a tenth over a local agent.
//   - Ranks are recomputed while tasks are leased: every 2 ms in a small fleet, and every second with 1,000 agents.
//   - Idle agents on any node come before prefetching (prefetch.go).
//   - A retry avoids the agent that failed the task for 1 to 10 s, if another capable agent is healthy. The lower
//     the agent's success rate, the longer it is avoided.
//
// # Design decisions
//
//   - A node waits 2 ms before announcing queued work that its own agents can run. Immediate notification causes
//     several RPCs per lease.
//   - A new or stolen key goes to an idle agent whose own keys are unused (affinity_spread.go), or else to the most
//     recently active one. The agent that has been idle longest is often about to get its own key's next task. With
//     regular steps, each steal would then cause another.
//   - With several leaders, a credit is answered at once. A slot must not be promised twice, and recalling it from the
//     wrong leader would cost a round trip for most tasks.
//   - Credits, starts and settlements are separate frames that share the peer connection's writes. The writer takes
//     what has arrived, so it batches without a delay, and one slow request holds up no other.
//
// The tests with whole clusters are in node/internal/work/agents/clustertest.
//
// # Affinity
//
//  1. The first task with a key goes to an idle agent, which becomes the key's preferred agent.
//  2. If the preferred agent is waiting for work, it gets the task: a lane hit. Otherwise the task waits in that
//     agent's lane, without a lease.
//  3. When the wait has passed, any idle agent on any node may take the task, and becomes the key's preferred
//     agent: a lane steal. Agents whose own keys are out of use go first.
//
// Priorities, fleet shares, tenancy and policy still apply.
//
//   - Within a priority, an agent takes the tasks in its own lane first, unless another task is more than 10 s
//     older.
//   - A lane opens to other agents within about two seconds if its agent disconnects, starts a graceful shutdown,
//     or loses its node and does not reconnect. An agent that polls over HTTP keeps its lane until it counts as
//     unresponsive.
//   - A task does not wait for an agent that lacks its capability, and a retry after a failure waits for nobody.
//     Verify, rollback and check tasks have no preferred agent.
//   - The recipient of a handoff inherits the key.
//
// # Concurrency limits during a failover
//
// An agent's concurrency limits hold even when a node crashes. This costs availability:
//
//   - A lease counts until it ends, is returned or expires.
//   - When a shard loses its leader, agents with concurrency limits get no new tasks for up to 5 s. An agent that
//     moves to another node without listing its leases in a session waits until the shard has a leader.
//   - After a node becomes unreachable, limited agents that it served get no new tasks for up to 6 s.
//   - A node assigns no tasks to limited agents during its first 6 s.
//
// # Queue order
//
// Within a fleet and priority, a task on the agent's own node can overtake one that is up to 100 ms older.
//
// # Memory of affinity keys
//
// Each node keeps the preferred agents of at least the 50,000 most recently used keys, in memory only. A node that
// restarts has to learn them again.
package dispatch
