// Package transfer runs a long job on another node and streams its output back, such as a shard's
// backup. The caller pulls chunks with short RPCs, so a job may take any time, memory use is constant,
// and chunks stay small enough on a slow link not to delay other traffic.
//
// Each job has one goroutine, which the node waits for. A job is cancelled when its caller cancels it
// or stops pulling for idleTimeout.
package transfer
