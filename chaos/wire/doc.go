// Package wire is a minimal client for a node's HTTP API. Each call is exactly one request to one
// node, with no retry or failover.
//
// Regular clients hide faults, but checkers and benchmarks must see them. A call has three possible
// outcomes: success, definite failure or unknown. [Certain] distinguishes the last two.
//
// The package is stateless, supports no streaming sessions and starts no goroutines.
package wire
