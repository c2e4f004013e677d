// Package node assembles one Quorate peer. Gossip discovers other nodes, package
// bootstrap forms the cluster, raftstore replicates the ledger, and sched matches
// ready tasks to agents. The HTTP API, the command line and embedding programs
// all use the operations on [Node]. docs/design.md explains how these parts fit together.
//
// # Packages
//
// The services live under node/internal, where a folder imports only the rows below it. This
// package wires them together (core.go) and provides Config, Open, Close and the methods of Node.
//
//	server/                  HTTP, streams, MCP, A2A, the console, /wwa
//	admin/ egress/ registry/ health, joining, repair, backups, restore; proxy, webhooks; identities
//	work/                    tasks, the agent directory, dispatch (agents), steps, handoffs, schedules
//	policy/                  rules, eligibility, quality gates, trust, blueprints, compliance
//	audit/ auth/ collab/     audit log; tokens; reservations, messages, pitfalls, elections
//	cluster/                 peer transport, routing, bootstrap, lease tables, fleets, keys
//	ops spec                 operation declarations and access rules; validation of tasks
//	problem                  the error catalogue
//	merkle                   Merkle trees and proofs
//
// A folder's tests of whole clusters are in its packages clustertest (virtual time; see nodetest) and e2etest (real time).
//
// # Where state lives
//
//	replicated ledger  tasks, keys, attempts, ended epochs, agents, nodes, audit
//	                   records, handoff offers, and committed and pinned leases
//	leader's memory    open leases with their expiry, start and progress (lease.Table)
//	node's memory      its agents' connections, leases (lease.Holdings) and last contact
//	                   (directory), and the peers' queue depths (dispatch)
//
// A lease table is lost when its leader fails. The new leader restores the leases that
// were committed or pinned, and asks every reachable node for the others. It reassigns
// the remaining tasks and rejects their old epochs.
//
// Each pair of nodes shares one connection, and gossip gives only hints about liveness.
//
// Every replica applies each change in memory and appends an audit record. Its state is checkpointed to Pebble
// every two seconds, or less often if there are few changes.
//
// # Embedding
//
// A program can call an embedded node directly: Submit, Task and the other methods
// are the API, and Work runs an agent over an in-memory stream. A node has no global
// state, handles no signals and never exits the process, so one program can open
// several. [Edge] is a low-memory preset. The build tag quorate_slim omits the
// optional servers, and forwards CEL and JSON Schema evaluation to a full node.
//
// # Settings of an embedded node
//
// Config.ClusterKey enables TLS and authentication. TLSCert, TLSKey and TLSCA set the API's certificate
// and the CAs for client certificates. A node also accepts a TLS listener, and the Go client a tls.Config.
// Workers in the node's process get 5 s to drain, and Open ends the leases that they held before a crash.
//
// Config.DiskPolicy set to [DiskPrune] enables pruning. BackupDir, BackupInterval and BackupKeep schedule
// backups.
//
// # Slim build
//
// The omitted features behave as follows:
//
//   - MCP server, A2A server, console, /wwa: Their routes return 501 not_in_build. A slim gateway still
//     forwards them to members.
//   - Single sign-on (OIDC): node.Open rejects the settings.
//   - CEL and JSON Schema: The node forwards the evaluation to a full node, or refuses the request.
//     NewComplianceReplay and NewGateReplay return an error for a pack or gate that needs them.
//
// Everything else works, including rule packs without cel, gates that have only a check, Config.Policy and
// the credential proxy. A slim node can lead any shard, deliver webhooks and A2A push notifications, call
// remote agents and export spans.
//
// If no full node responds to a forwarded evaluation:
//
//   - Submit a task, declare an action, accept a handoff or create a gate: The request fails with 503
//     no_full_node and changes nothing. If every member is slim, the error is 501 not_in_build.
//   - Lease a task from a shard that a slim node leads: The task stays queued until a full node responds.
//   - Complete a task: The request fails with 503 no_full_node. The agent keeps its lease and retries.
//
// Send the text of a pack with cel to a full node: a slim node rejects it with not_in_build. The "slim
// build" check of "quorate doctor" lists the forwarded packs and gates, and fails while no full node
// responds.
//
// # Invariants
//
//   - No write is acknowledged before its log entry is fsynced on a quorum,
//     except best_effort submissions without an idempotency key, whose response says so.
//   - A task's epochs increase strictly: by raft term, then by the lease table's counter.
//   - Gossip and peers' queue depths are only hints. The lease table or the ledger
//     checks every decision.
//   - Every operation between nodes is idempotent, or is undone on failure.
//
// # Goroutines
//
//	name        owner            exits when
//	form        Node             the cluster is formed or joined, or on Close
//	serve       Node             Close shuts down the HTTP server
//	…Loop       a service's Run  core.stop is called
//	joinLoop    Node             the node is a member, or on Close
//	agents      Work             Work returns; Close waits up to 10 s
//	background  core             its job finishes or times out, or on core.stop
//
// # Where decisions are made
//
//   - When does a task get a slot of its limit? ledger/task/limit_slot.go.
//   - May a task run again? ledger/task/attempt.go.
//   - Where are steps stored and decided? ledger/task/step.go; node/internal/work/steps serves them.
//   - Where are large payloads stored? ledger/task/store_payload.go.
//   - Which commands does a full node reject? node/internal/cluster/route/admission.go.
//   - Where is disk space freed? raftstore/garbage.go; node/internal/admin/prune chooses the data to prune.
//   - How does a service follow the ledger, also through a snapshot? node/internal/cluster/route/observer.go.
//   - How does a node join, get repaired or get restored? node/internal/admin/enrol, join, repair and restore.
//   - Where does a lease expire? node/internal/cluster/lease/timers.go.
//   - Where is an agent chosen? sched/match.go; by evidence and across nodes, node/internal/work/dispatch/routing.go.
//   - Where do network timeouts come from? node/internal/cluster/timing; wait for a peer with Router.WithPeerTimeout.
//   - When does a schedule fire? node/internal/work/schedule/plan.go.
//   - Which RPCs do nodes exchange? node/internal/cluster/route/methods.go.
//
// Small utilities such as package files are below all other folders in the import order. Package a2awire, with the
// A2A types, is beside ops and spec.
//
// # Add a service
//
//  1. Put its package in a folder that may import everything that it needs.
//  2. Take its dependencies as constructor arguments, as in "streams.New(r, n.tasks)". For a service in a higher
//     folder, take a function or a small interface. A constructor may subscribe to another service's events, but sets
//     none of its fields and starts nothing.
//  3. In node/core.go, call the constructor in createServices, after those of its dependencies. Only a true cycle is
//     assigned later, in closeCycles.
//  4. Add it to listServices, which is the start order. It needs a field in core only if another service or Node
//     calls it.
//
// The node then uses whichever of these the service has:
//
//   - var Ops = &ops.Group{Tag: "…"}, listed in node/internal/server/catalog/catalog.go: Calls the operations'
//     handlers on it.
//   - Run(): Calls it once the replicas have started. It starts its loops and returns.
//   - "Check(context.Context, route.AddCheck)": Includes its checks in "quorate doctor".
//
// A slim build runs every service, because any node may lead a shard. Import a large dependency only from a file with
// "//go:build !quorate_slim", return slim.ErrOmitted in its counterpart, and add the dependency to
// chaos/checks/tidy/slim_test.go.
//
// # Add a flag
//
//  1. Add a field to the command's struct in cmd/quorate. Its help text states the effect and the default. The
//     environment variable and the configuration key are derived from its name.
//  2. For "quorate start", pass it on in cmd/quorate/start.go, then document and validate the field in node.Config.
//  3. Regenerate the reference pages in docs/reference.
//
// # Design decisions: the Go runtime
//
//   - The soft memory limit is three times the memory budget. A lower limit causes constant garbage collection. A
//     higher limit uses more memory for little gain.
//   - A node returns free heap memory to the system once it is quiet after a burst. The runtime would keep twice the
//     live heap for minutes.
//   - GOGC and GOMAXPROCS are not tuned for throughput, and the build does not use profile-guided optimization. None
//     of these gave a reliable improvement.
//   - The node uses plain fdatasync and the default kernel scheduling policy. Asynchronous fsync and SCHED_BATCH
//     increase latency.
//
// # Limits of scale
//
// docs/reference/limits.md#limits-of-scale has figures for the largest cluster, of 48 nodes. Adding task shards does not
// relieve three costs:
//
//   - Proxied calls are recorded in the control shard, which is on every node. A record has about 115 bytes, and the
//     leader sends it to 47 followers. Its 1 Gbit/s link is therefore full at about 23,000 calls a second.
//   - Every node knows every agent.
//   - Dispatch involves all nodes. Notices of queue depths grow with the square of the nodes, and an agent that
//     reconnects queries every shard.
package node
