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
//   - [Sites]: the uploads, links and traffic of sites and their hub.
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
//   - The links and workers of Sites stop when their part ends.
//   - The clients in generate each own tokens and a histogram. They stop after the last response.
//
// # Method: fleets
//
// "quorate bench fleet" loads three node processes through the public API, as real agents do. Each agent has one slot
// and its own connection. Each submitter has its own connection and sends one task with an idempotency key per
// request. Both are spread evenly over the nodes. The values of --workload are:
//
//	workload  agents  submitters  input      task duration                 transport
//	fleet     300     128         4 KiB      none                          Go client
//	working   600     128         4 KiB      50–150 ms                     Go client
//	large     100     32          64 KiB     none                          Go client
//	http      300     128         4 KiB      none                          HTTP/JSON
//	connect   10,000              128 bytes  until every agent has a task  Go client
//
// They are measured as follows:
//
//   - Inputs are excerpts of this manual and of Quorate's Go source. "--content words" uses random words, which
//     compress poorly.
//   - The loop is closed: at most two tasks per agent and one per submitter are open, so latency includes time in the
//     queue. --rate uses an open loop instead.
//   - Memory is the highest peak resident size of any node. Disk bytes are the mean that one node writes during the
//     measured period, from /proc/PID/io.
//   - The command fails if an acknowledged task is never completed.
//   - connect starts all agents at once. It reports the time until all have a session, and until all run a task.
//     --kill then sends SIGKILL to the control shard's leader, and reports the time until every agent has completed
//     its task and runs another. Leases last ten minutes, so no agent opens a second connection to renew one. The
//     limit on open files ("ulimit -Hn") must be at least 1.5 times the number of agents.
//   - --secure enables TLS and tokens. --binary runs the nodes from another executable, such as an earlier release.
//
// JetStream has a file-backed work queue and one durable pull consumer. A submitter publishes synchronously with a
// message ID. An agent keeps its subscription and pulls one message at a time. Like a Quorate agent, it requests the
// next task while its acknowledgement is being confirmed.
//
// The floor runs under the same load generator. Its three processes forward each task and result to one another and
// fsync them in groups, but none waits for another's fsync.
//
// The counts per lifecycle rise on a busy machine, because background work is spread over fewer tasks. The gate
// therefore limits them in virtual time: "go test -tags integration ./node/internal/nodetest -run CostsPerTask -v".
//
// # Method: routing
//
// "quorate bench routing --seed 1" submits 3,000 tasks one at a time to six agents on three nodes. Three agents have
// a stream and three long-poll. The seed draws each agent's success rate for three capabilities from 20 to 98 %, and
// the best agent for the first capability falls to 0.3 times its rates half-way. Half of the failures are wrong
// answers, which the submitter judges.
//
// Quorate, the oracle and round-robin face the same tasks. Run it on an idle machine: an agent that takes more than
// 50 ms to ask for its next task loses that task to another one.
//
// # Method: durable steps
//
// Each run starts new servers on loopback, without TLS. One Node.js process runs the handlers and generates the load,
// so it shares the cores with the servers. Every system fsyncs a step before the handler continues.
//
//   - Quorate. One node: fsync of the Raft log. Three nodes: three replicas, fsync on two. Settings that differ from
//     the defaults: 1,024 slots in the worker.
//   - DBOS. One node: PostgreSQL with fsync and synchronous_commit on. Three nodes: a primary and two standbys, fsync
//     on the primary and one standby ("ANY 1"). Settings that differ from the defaults: 32 connections,
//     notificationCoalesceMs 1, shared_buffers 512 MB, max_wal_size 4 GB.
//   - Restate. One node: fsync of its log. Three nodes: a replication of 2, which its manual recommends, with fsync
//     on both. Settings that differ from the defaults: one partition; suspension after 1 s of waiting, or at once for
//     a sleep; no pause between reads of tokens.
//
// The measurements are:
//
//   - Steps a second: 256 tasks are open at a time. Each is submitted, runs 10 steps in sequence with 128-byte
//     values, and returns its result to the submitter.
//   - 20 children: From the submission of a task that waits for 20 concurrent children to its result.
//   - Signal, held: From sending a signal to the next line of a handler that has waited for 20 ms.
//   - Signal, suspended: The same after 1.5 s, when the handler has left the worker and runs again. DBOS never
//     suspends.
//   - Token to reader: From a token in a step's function to the reading client, at up to 50 tokens a second.
//
// The systems do not do the same work:
//
//   - DBOS runs workflows and children in the submitting process, without a queue. Quorate and Restate dispatch them
//     through the server.
//   - Restate uses plain services and awakeables, not its workflows. Its tokens pass through its pubsub library.
//   - DBOS and Restate commit every token. Quorate keeps tokens in a node's memory and commits the whole text at the
//     step's end.
//   - Quorate's SDK combines the steps of concurrent tasks into one request, and each step adds an audit record.
//
// # Method: size, failover and affinity
//
//   - Edge. The measured program is "bench/minimal". The run is too short to include a state checkpoint, which
//     follows about 512 KiB of log.
//   - Failover time is measured from the leader's SIGKILL to the next completion on the slowest of its shards. A
//     killed process closes its connections; a silent failure also takes an election timeout.
//   - Affinity. Steps and think times are exponentially distributed with a mean of 200 ms, and a cold start adds 200
//     ms. The first step of a conversation is always cold.
//
// # Method: SDKs
//
// "make bench-peers WORKLOAD=sdk" starts a new server for each run, on loopback and without TLS. One process submits
// tasks of 1 KiB with one call each: Python one at a time, and Node.js 64 at a time. Another process then works them
// off with 64 slots and a handler that only returns the task's index. The run fails unless every result is stored.
//
//   - Quorate has one node and default settings. Its TypeScript SDK combines concurrent calls into batches.
//   - The peers use one Redis with "appendfsync always", and without snapshots or log rewrites.
//   - BullMQ has its default settings, and gets one add call per task.
//   - Celery has late acknowledgements, unlimited prefetch, and no gossip or heartbeats. It runs with 64 threads, and
//     with its default pool of one process per core. Quorate's Python SDK uses the same interpreter.
//   - For each second of DURATION, a run measures 8,000 tasks in TypeScript and 600 in Python. Up to a quarter as many
//     precede them as a warm-up, so start-up time is excluded.
//   - CPU time is that of the client process. It is not reported for a pool of processes.
//   - A ratio is the median of five paired rounds.
//
// # Method: edge footprint
//
//   - Device writes: One node submits, leases and completes a task with a random 1 KiB input every 5 s. The figure is
//     the growth of the block device's write counter, so it includes the file system's journal. Point --dir at a
//     device that nothing else writes to.
//   - Idle traffic: Three secure nodes run without clients in their own network namespace. The figure is the growth
//     of the loopback counter, scaled to a day. Each packet counts once, with its Ethernet, IP and TCP or UDP
//     headers.
//   - Program size: The size of --program, or of quorate itself.
//   - Idle memory: The resident set of that program 15 s after it starts. It includes the mapped executable, which
//     the kernel can evict.
//
// # Method: sites
//
// "quorate bench sites" starts a secure hub of three node processes with default settings for each part. A site is one
// node with the edge preset. Links (link.Run) and workers run in the benchmark's process. Tasks have keys, random
// inputs of 128 bytes and results of 40. Everything runs on loopback, so no figure includes a network's delay.
//
//   - backlog: A site process collects uploads while its link is stopped. The time runs from the link's start until no
//     upload is open at the site. Two workers in the hub's pool complete the copies in batches of up to 256.
//   - links: Each site is embedded in the benchmark's process with NoListen. The sites are added one at a time, and
//     their links start together. After the idle period, each link in turn carries one task down, and then one up.
//   - bytes: A TCP proxy between the link and the hub counts both directions, with TLS. The figure for a task includes
//     its result and the link's polls. One at a time means that the previous task has its result.
//   - interval (only if --parts names it): After a first upload, the site sends one every five minutes. The figure
//     excludes the idle polls: it is the proxy's count for the 110 s after a submission, minus its count for the 110 s
//     before. These windows are the whole polls that fit into half of --interval.
//   - critical (only if --parts names it): The proxy limits each direction to 64 kbit/s of TCP payload. The connections
//     take turns by segment, without loss or a shared queue. For each sample, the site's backlog is filled to 630
//     uploads of 800 bytes. Once 30 have run, the site gets a critical upload. The time runs from that submission until
//     a worker at the hub has leased the copy.
//   - Idle periods follow a pause of 150 s, because a link compares often for 90 s and probes spare connections for
//     another minute. Those then stay open in silence, so the hub's memory includes them. The default period covers
//     four polls of 55 s, and is scaled to a day. It omits the link's hourly comparison. On Linux, a second figure adds
//     52 bytes of IPv4 and TCP headers for each segment that TCP_INFO counts, including acknowledgements and keepalive
//     probes.
//   - "--profile DIR" writes the backlog's profiles to DIR/hub, DIR/site and DIR/link. The site's includes the
//     submissions and the final check. "go tool pprof -tagfocus role=link" separates the link from the workers.
//
// The peer is a NATS leaf node with a file-backed stream, which a stream with three replicas at the hub sources over
// TLS. Its time runs from the creation of the hub's stream, with the leaf already connected, until that stream has every
// message. NATS does less work: it copies messages one way, no worker consumes them, and no result returns. Its leaf
// connection has the default compression, which is off below a round trip of 10 ms, as on loopback.
//
// The comparison repeats the backlog with at most 10,000 batches. Each is a JSON array of 60 readings, in one upload or
// one message. Audit bytes are the growth of one replica of the hub's journals and their hashes, until no upload is
// open at the site.
//
// # Measure a change
//
//   - Run workloads in alternation, with medians, spreads and plots: "quorate bench suite --out DIR".
//   - Check whether two results differ by more than noise: "quorate bench compare OLD NEW".
//   - Plot latency against throughput, or a failover: "quorate bench curve --plot FILE",
//     "quorate bench lifecycle --kill --plot FILE".
//   - Profile the nodes: "quorate bench lifecycle --profile DIR", "quorate bench fleet --profile DIR".
//   - Try profile-guided optimization: merge those profiles with "go tool pprof -proto", and build with "go build -pgo".
//     It speeds up the http workload, but not fleet, and recompiles every dependency, so no make target uses it.
//   - Compare two builds on the working and http fleets: make bench-peers WORKLOAD=baseline ARGS="-baseline PATH".
//   - Compare Quorate with other systems: "make bench-peers".
//   - Measure embedding, MCP, A2A, handoffs or webhooks: "go test -tags e2e ./node ./node/internal/*/e2etest -run xxx -bench
//     NAME";
//     "-list Benchmark" prints the names.
package bench
