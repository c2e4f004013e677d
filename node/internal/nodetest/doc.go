// Package nodetest runs whole clusters in virtual time: real nodes with
// production timeouts, on in-memory disks and an in-memory network, inside a
// testing/synctest bubble.
//
//	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
//		id := c.Submit(api.TaskSpec{Action: "build", Target: "go"})
//		c.Leader(1).Kill()
//		c.Register("builder", "build:go")
//		c.Settle("builder", c.Lease("builder"), api.Settlement{Verdict: "complete"})
//		c.AwaitState(id, "completed")
//	})
//
// The request methods of [Cluster] go through a client that fails over. The Must
// methods of [Node] call one particular node.
//
// Every node, client and mock server lives on a [Host], whose links can be cut.
// A failed test prints the end of the nodes' log; NODETEST_LOG=1 prints all of
// it as it is written.
//
// Nodes have the defaults of `quorate start`, except for their disk and network, a
// fixed number of shards and size of memory, and no minimum disk budget. They have
// no admin socket, and do not restart themselves after a fatal error; see
// [Node.ExitIfFailed]. A contained panic fails the test.
//
// Rules for tests:
//
//   - Use the clustertest package of the feature's folder, such as work/clustertest,
//     and start the file's name with the feature's package. The file needs the build tag
//     integration; only package guarantees has none.
//   - Do not call t.Parallel. Call t.Run around [Run], not inside it.
//   - Use no real socket and no subprocess. OIDC and node.Enrol
//     always use the real network.
//   - Time advances only while all goroutines wait. A loop must sleep, or the
//     network must have latency. Waiting for a mutex does not count as waiting,
//     so do not hold one across a sleep or a request.
//   - Goroutines must end with t.Context; see [Cluster.Go].
//
// Package testseed seeds crypto/rand, but goroutine scheduling and math/rand
// are not deterministic. A node cannot
// be suspended: Unplug looks the same to others, but its timers keep running.
//
// # Thresholds by seed
//
// With Options.Seed, each node lowers a random part of the sizes in thresholds.go, so that a small workload pages and
// indexes its backlog, splits batches and messages, rolls files and needs snapshots. Every fourth seed keeps the
// defaults. Each node prints its values. They differ between nodes, so the comparisons of digests and of indexes show
// whether a result depends on one. A size that rows depend on is marked as replicated, and is equal on all nodes.
//
// To add a size, list it there and read it by that name: from route.Settings.Thresholds in a service, from the
// simulated disk in raftstore, and in ledger/task/store_thresholds.go in the ledger. 0 means the standard value.
//
// # Durability at acknowledgement
//
// With Options.Seed, a replica calls its disk before it requests or grants a vote, acknowledges entries or a snapshot,
// or counts its own vote or entries. The disk copies its synced data, as a power cut would leave it, and the store's
// recovery code must find the term, the vote and the entries in its log. No node has to crash.
//
// Every vote is checked, and so is the first acknowledgement of a term, of a snapshot and of replaced entries. The
// others are sampled. Snapshots and samples also need the state and the journal that replace the truncated entries.
// No state checkpoint may claim an entry that its replica has yet to apply.
// A disk is exempt once a test has damaged it. [Cluster.DurabilityChecks] counts the checks.
//
// # Choosing a package
//
// Each clustertest package links a whole node, which takes longer than most of its tests.
//
// Package realtime runs a cluster in real time, for tests that need real sockets, disks or subprocesses. Use real
// processes (chaos/proc) for signals, real file systems and upgrades. Both need the build tag e2e.
//
// # Panics
//
// A test that causes a panic on purpose calls contain.Expect(t), and must not be parallel.
package nodetest
