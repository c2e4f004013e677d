// Package route routes commands and reads to the shard that owns the data.
//
// A [Router] tracks the local replicas, shard leaders and peer connections. It proposes commands on
// the shard's leader and serves linearizable or local reads. The package also assigns the method
// numbers of all inter-node RPCs. Higher-level services embed the Router.
//
// It neither builds the services' commands nor inspects task contents.
//
// # Design decisions
//
//   - The connection's reader goroutine proposes forwarded commands (forward.go). A goroutine per command increases
//     latency.
//   - best_effort completions are acknowledged only when they are durable. If a completion were lost, the next leader
//     would run the task a second time.
package route
