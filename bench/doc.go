// Package bench benchmarks Quorate as users run it: node processes, with a load generator and
// workers that use the network API. Every result includes its CPU cost.
//
// [Lifecycle] measures complete task lifecycles: submit (durable on a quorum), lease, and complete
// (durable on a quorum). With a rate it runs an open loop. Latency then counts from each task's
// scheduled submission time, which avoids coordinated omission. With a kill it measures how long
// the shards of a SIGKILLed leader go without a completion.
//
// [Fleet] measures the same lifecycles in the shape of a real fleet: hundreds of agents with one slot
// and one connection each, inputs of kilobytes, and one task per request. [Connect] measures
// thousands of agents that connect at once.
//
// [Raftstore] measures replication alone, on a [Group] of three processes whose leaders generate
// the load. Each process takes commands on its standard input ([ServeProposer]). Module bench/peers
// implements [Proposer] for other replication libraries to compare them.
//
// The other benchmarks are:
//   - [Embedded]: lifecycles with the load in the leader's process, as in a program that embeds a
//     node.
//   - [Affinity]: warm starts and latency of conversations, with and without task affinity.
//   - [Skew]: load sent to one node compared with balanced load, on the same cluster.
//   - [Submits], [Reservations] and [Actions]: the throughput of one kind of request.
//   - [Calls]: the overhead of the credential proxy.
//   - [Idle]: the resource use of idle nodes and agents.
//   - [Edge]: device writes, idle traffic, program size and idle memory with the edge preset.
//   - [Curve]: lifecycles at several rates. Like Lifecycle, it can plot to SVG or PNG.
//
// All benchmarks run on a single host. For comparisons with other systems, run make bench-peers.
//
// # Goroutines
//
//   - Lifecycle submitters each own part of the schedule. They stop at its end or on cancellation.
//   - Lifecycle workers each own an agent ID and a histogram. They stop on cancellation, after the
//     drain.
//   - Embedded submitters each own part of the window, and Submits callers a connection. They stop
//     on cancellation, after the pending response.
//   - Fleet agents and submitters each own a connection. They stop on cancellation, after the drain.
//   - Idle agents and Calls callers each own a connection. They stop when the measurement ends.
//   - The clients in generate each own tokens and a histogram. They stop after the last response.
package bench
