// Package chaos injects faults into real clusters and checks their guarantees.
//
// [Demo] has a three-node cluster run go vet and gofmt on the standard library, kills the leader of
// a busy shard halfway through, and verifies that nothing was lost. [Run] injects seeded faults
// under concurrent submitters and workers, records every client response in a [History], and checks
// that:
//   - every acknowledged task exists and finishes;
//   - a task has one terminal state, and all responses agree on it;
//   - lease epochs strictly increase in grant order, and stale epochs are rejected;
//   - each idempotency key maps to one task;
//   - an exactly_once task is retried only after confirmation that its effect did not happen;
//   - that effect, on an external counter without deduplication, never happens twice, and happens
//     once if the task completes;
//   - the lease of an exactly_once task lasts as long as a grant, a "go" or a renewal has promised;
//   - two agents never hold the same reservation at once, and its epochs increase;
//   - the ledgers of all nodes verify and are prefixes of one another.
//
// The cluster uses TLS and authentication. It also serves the application workload of package
// workload, which package oracle checks; the sections below list their rules and all faults. [RunOn]
// runs the same test on any [Cluster].
//
// Nodes are separate processes managed by package proc. The checker itself is tested with planted
// violations.
//
// This is not a deterministic simulation. A seed fixes the fault schedule but not OS scheduling, so
// a replay may interleave differently.
//
// Several faults need Linux; docs/reference/limits.md#chaos-runs lists them.
//
// # Adding a test
//
// Every release freezes this package's exported names, so export nothing for the project's own tests. [StartJobs],
// [StartSpending] and their like remain because they were released. Put test support in chaos/internal, and test a
// new feature with a script in chaos/internal/scenarios, not with another workload. "make apidiff" fails if this
// package exports a new function, method, type or variable.
//
// To poll for a condition or to choose a free port, call a function that the test's package or harness already has.
//
// # Goroutines
//
//	name       owner  state                      stops on
//	submitter  Run    its keys and the History   its count or the context
//	worker     Run    its agent ID, the History  the context, after the last task
//	actor      Run    one action, its restarts   the action finishing, or the context
//	holder     Run    one reservation at a time  the last fault
//	hook       Run    verify and rollback tasks  the context, after the last task
//	payments   Run    see package payments       the context, after the last task
//	nemesis    Run    the fault schedule         the context
//	sampler    Run    the spared node's metrics  the last fault
//	watcher    Demo   counts per agent and node  the context, after the last task
//
// # Options of quorate chaos run
//
// The cluster has four task shards, or one with "--preset edge". "--load low" makes clients pause ten times as long.
//
// --grow kills the leaders of the control shard and of an old task shard at each stage of the growth and during each
// removal. It also checks that task lists and an event stream are complete on six nodes.
//
// --spare never stops n1 while faults are injected, and omits the faults that stop all nodes. The report has that
// node's median memory, goroutines and descriptors for each quarter of the run. Nodes get a memory budget of 32 MiB,
// so that their caches fill early.
//
// # Sites
//
// "--sites 3" is a run of its own. Package sites has its cases, and package crossing its workload and rules.
//
// # Workload
//
// Polling, streaming, "agent run", MCP and remote A2A workers perform tasks. The work includes approved exactly_once
// effects, gates, long tasks with reservations, keyed limits, handoffs and fleet elections. The target ignores
// idempotency keys, so it sees every repeat.
//
// The workers of package payments use plain HTTP. They renew around the expiry, pause, and act at the last moment of
// a lease, and their requests are delayed and duplicated. They begin once the cluster has the ledger format that keeps
// its promises, so with --from they begin after the upgrade.
//
// Conversations use affinity keys, waits and child tasks. Their inputs and results have 64 KiB, both compressible and
// random, and are compared at the worker, at the submitter, on every node and after the restore. After the last
// fault, the run keeps an agent busy to force a lane steal. It reports lane hits and steals, and requires a steal if
// the binary supports affinity.
//
// Nine callers, three at each node, exhaust one budget after another against a mock model provider that keeps its own
// bill. Every second budget starts high and is lowered under load.
//
// Two phases follow the faults:
//
//  1. Restore. The reader of a backup pauses while parents call keyed children and effects in other shards. The
//     workflows finish, and a failed effect is retried manually. The run then restores the backup, retries that
//     effect again and runs every workflow to its end.
//  2. Pruning, from "--duration 1m" on. Large results exceed a disk budget of 256 MiB, through a kill, a power cut
//     and a freeze. Open tasks and the keys of pruned tasks must survive.
//
// With --from, the old release stores large tasks before the upgrade. The conversations begin when the upgrade has
// finished, and two more leaders are killed. If the old release has schedules and limits, the workflows of package
// orders run throughout.
//
// # Faults
//
//   - Processes: SIGKILL of one, two or all nodes; SIGTERM; a leader frozen with SIGSTOP.
//   - Disks: a power cut of one or all nodes, which drops unsynced writes; a flipped bit in any file, or its
//     truncation; a damaged end of the log; an older copy of a data directory; no free space.
//   - Clocks: one or all nodes boot with a clock from 25 years behind to a year ahead, which is then corrected.
//   - Network: a leader partitioned in one or both directions, or unplugged; its links to peers throttled to 1
//     Mbit/s; a worker's link silent for 17 s; delayed duplicates of release and resign.
//   - Target: acts and responds late or never; drops a request; unusual but valid A2A responses.
//   - Input: a good task behind 12 failing ones; a poison task that crashes its worker, and handlers that ignore
//     their stop signal, among healthy ones.
//   - Operations: key rotation; node replacement; finally, a restore from a backup that misses the last effects.
//
// "--preset edge" starts the nodes with "--preset edge --disk-policy prune", makes full disks and thin links last 12
// to 18 s, and omits key rotation and node replacement. The run then does only what a service manager would: it
// starts a node that has stopped.
//
// --faults selects among kill, kill2, kill3, stop, pause, power, power3, flip, truncate, damage, copy, full, clock,
// clock3, partition, oneway, unplug, thin, rotate and replace.
//
// For power cuts, each node has an ext4 file system on a loop device, which the run shuts down without a flush. This
// works with any --binary. Files are damaged on one node at a time. Once every node has had three damaged files, the
// run clears the next victim's repair history, as if a day had passed.
//
// With the right to mount, a full disk is a tmpfs volume that shrinks to its contents. Otherwise, a file size limit
// makes the node's writes fail. Clocks are set through "quorate start --clock-offset-file FILE", which adds the
// duration in that file to the system clock.
//
// # Rules and their violations
//
//   - effect, once, key, after_end: An effect or a task is repeated, or the final state contradicts the target.
//   - promise, revoked, incomplete: A lease ends before its promised end, or a valid payment does not complete; see
//     package promise.
//   - restarted: A task starts again within its lease, although it owns a reservation or its shard has kept its
//     leader. A worker that has stopped the attempt shortly before the lease's end may return the task.
//   - reserved, leader: Two agents hold one exclusive reservation, or lead one fleet.
//   - epoch, stale: An epoch repeats or decreases, or a stale one is accepted.
//   - crash: A node or an "agent run" process exits by itself. It is restarted, and the run continues.
//   - clock: A short reservation does not expire while a clock is wrong.
//   - stalled: A task is open two minutes after the last fault, or after one minute behind failing tasks.
//   - poison: A task beside the poison task fails, or the poison task is not named as the cause.
//   - hung: Hung handlers keep their worker from completing a task, or are still reported after they have returned.
//   - unfinished: After the faults, the restore or pruning, any task is open and none has progressed for a minute.
//   - idle: An idle, capable agent polls 90 times in vain for a ready task. Faults pause from the tenth poll on.
//   - limit: Two tasks run at once under a limit of one for their key.
//   - repair: A node with a damaged file exits four times, or is not intact after five minutes. It gets an empty
//     disk, and the run continues.
//   - pruned_key: The key of a pruned task creates a new task.
//   - leak: With --spare and at least 20 minutes, the last quarter exceeds the second by 25% plus 16 MiB of resident
//     memory, 8 MiB of heap, 30 goroutines or 20 descriptors.
//   - restore_effect, event_id: A restored cluster repeats an effect or reuses an event ID.
//   - restore_open, restore_key: A restored cluster serves callers without a token, or rotate-key does not return the
//     key.
//   - step: A saved step runs again or changes, or a task gets the wrong child result, signal, answer or file.
//   - schedule: A scheduled time creates two tasks, or a schedule's count of fired times differs from its tasks.
//   - overdraft, uncounted: The provider's bill exceeds a budget's limit, or what the budget counted, by more than
//     the bound. In two rounds of three, calls cost more than their quotes.
//   - approval, gate: An unapproved effect runs, or a failing result is accepted.
//   - lost, result, completion, terminal, unrecorded, ledger, ledger_step: Something acknowledged is lost, or audit
//     logs are inconsistent.
//   - payload: An input, a result or an affinity key differs from the one that was sent.
//   - operation, coverage: A valid request fails permanently, a kind of work never ran, or no task was stolen from a
//     lane.
//
// [RunReport.Rules] counts the checks of each rule whose premise occurred. A count of 0 does not fail a run.
//
// # Tests
//
// The simulation also runs package delivery, which has a rule for each promise of docs/understand/guarantees.md. From 20 seeds on,
// "make sim-cluster" fails if a rule was never checked.
//
//	go test -tags integration ./node/internal/nodetest -run TestChaos -seed 7  # virtual time: this run without disk faults, and the simulation
//	make sim-cluster SEEDS=200                                                 # the simulation: package orders under overlapping faults
//	go test -tags e2e ./chaos -run NothingIsLost                               # processes, with the Python and TypeScript workers
//	go test -tags e2e ./chaos -run Sites                                       # a hub and three sites, with shortened cases
//	go test -tags e2e ./chaos -run MissingFsync                                # nodes whose fsync does nothing must fail the run
package chaos
