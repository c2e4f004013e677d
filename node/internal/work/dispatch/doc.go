// Package dispatch matches ready tasks with agents.
//
// # Task assignment
//
//   - Before leasing a task, its shard's leader checks whether other agents rank higher by a hundredth of the sum of
//     the ranking weights. If so, it asks all nodes which of the best 32 are idle, and passes the task to the best
//     one. A node waits up to 50 ms for an agent that has just finished a task.
//   - There is no search if a lease call takes several tasks, or if the queue has a task for each better agent. A
//     node runs 32 searches at once, each for up to 250 ms, and 100 per second that find nobody.
//   - Ranks are recomputed every 2 ms, or every 1 ms per five agents, but at least every second while tasks are
//     leased.
//   - Among 32 or more capable agents, a node searches 20 times a second, in bursts of 200. Other tasks go to the
//     best of 32 agents that wait at the leader.
//   - A node that leads all task shards knows every waiting agent. Otherwise nodes exchange their best waiting
//     agents, with a delay of up to half a second. Without a search, an agent on another node gets the task if its
//     score is higher by a tenth of the sum of the ranking weights, or if no agent is waiting on the leader's node.
//   - Idle agents on any node come before prefetching. An agent whose slots are full prefetches only tasks that have
//     been queued for 10 ms, unless it finishes a task more often than that. The node counts as slots the most tasks
//     that the agent has run at once, or its max_concurrent_tasks until it first returns a recalled task.
//   - Agents on other nodes also fetch or steal queued tasks.
//   - A retry avoids the agent that failed the task for 1 to 10 s, if another capable agent is healthy. The lower
//     the agent's success rate, the longer it is avoided.
//
// Priorities and fleet weights hold across shards and nodes only once all nodes run e3ee4be or later.
//
// # Design decisions
//
//   - A node waits 2 ms before advertising queued work that its own agents can run. Immediate notification causes
//     several RPCs per lease.
//   - A new or stolen key goes to an idle agent whose own keys are unused (affinity_spread.go), or else to the most
//     recently active one. The agent that has been idle longest is often about to get its own key's next task. With
//     regular steps, each steal would then cause another.
//   - A credit waits at a leader only while that node leads all task shards. Otherwise it is lent for one announced
//     queue, and answered at once. A slot must not be promised twice, and recalling it from the wrong leader would
//     cost a round trip for most tasks.
//   - Credits, starts (starts.go) and settlements are separate frames that share the peer connection's writes. The
//     writer takes what has arrived, so it batches without a delay, and one slow request holds up no other.
package dispatch
