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
// (remote_lease.go). docs/develop/affinity.md has the rules of lanes as users see them.
//
// Within a fleet and priority, a task on the agent's own node can overtake one that is up to 100 ms older. A task in
// the agent's lane can overtake one that is up to 10 s older.
//
// # Why each path exists
//
//   - A local take needs no message, so it is the cheapest path. It cannot serve an agent on another node.
//   - A credit lets an agent connect to any node. The slot waits at the leader, which can then grant a task as soon
//     as it arrives. That saves the round trip of announcing the task and being asked for it, so it lowers latency,
//     but does not raise throughput.
//   - With several leaders, a slot cannot wait at all of them, because it must not be promised twice. The agent's node
//     lends it to the best announced queue instead, which keeps priorities and fleet shares across leaders.
//   - Takes and credits give a task to the agent that asks first, however often that agent fails. A search lets
//     the task reach the agent that is most likely to succeed. "bench routing" measures the effect.
//   - A shared queue sends the tasks of one conversation to arbitrary agents, each of which must load its state. A
//     lane keeps them for the agent that has the state. "bench affinity" measures the effect.
//   - Prefetching hides the round trip between two tasks, but a prefetched task can be stuck behind a slow one. A
//     steal moves it to an idle agent.
//
// Searches, lanes and steals improve the choice of the agent, and not the speed of dispatch: switching them off
// changes neither throughput nor median latency measurably in "bench fleet". Nodes of e3ee4be send standing
// credits, so a leader must accept them.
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
package dispatch
