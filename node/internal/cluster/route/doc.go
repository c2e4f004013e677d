// Package route routes commands and reads to the shard that owns the data.
//
// A [Router] tracks the local replicas, shard leaders and peer connections. It proposes commands on
// the shard's leader and serves linearizable or local reads. The package also assigns the method
// numbers of all inter-node RPCs. A new service keeps the Router in a named field. Older services
// embed it, and the structure check in chaos/checks/tidy forbids more of those.
//
// Services build their own commands, but the shard's leader examines each one before it proposes it:
//
//   - admit.go checks a command against the lease table, the current rules and the recipient's inbox, and adds the
//     lease's times to a command that ends an attempt.
//   - admission.go rejects commands that add state while memory or disk space is short.
//
// Package upgrade negotiates the ledger format, and package keyowner finds the shard of an idempotency key.
//
// # Design decisions
//
//   - The connection's reader goroutine proposes forwarded commands (forward.go). A goroutine per command increases
//     latency.
//   - best_effort completions are acknowledged only when they are durable. If a completion were lost, the next leader
//     would run the task a second time.
package route
