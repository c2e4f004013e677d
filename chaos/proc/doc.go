// Package proc runs a Quorate cluster as real processes on free loopback ports. Each node has its
// own data directory and log file.
//
// [Start] returns a [Cluster] once it has formed: every node is ready, all report the same cluster
// ID, and every shard has a leader. Each [Node] can then be killed (SIGKILL), stopped (SIGTERM) or
// restarted. [Cluster.Spawn] runs other programs, such as agents, as a [Process]. Close kills
// everything that is still running.
//
// The package signals only processes that it started, through their handles. Every wait is for an
// event and has a deadline. A process that exits during a wait is reported with the tail of its
// log. On Linux, the kernel kills all children when this process dies, unless Config.Detach is set.
//
// The package does not submit tasks or choose which faults to inject.
//
// # Goroutines
//
// Each Cluster has a spawner goroutine, which owns the children's parent thread until Close. Each
// Process has a goroutine that waits for its exit status.
package proc
