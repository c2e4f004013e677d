// Package contain keeps a panic in the handling of one request, event or remote response from
// ending the node.
//
// [Run] logs a panic with its stack, counts it and returns it as an error, so that the caller
// fails only that item. [Loop] restarts a background loop. [Group] passes a panic from a child
// goroutine to the goroutine that waits for it.
//
// Code that runs under this package releases locks with defer wherever it calls other code
// while holding them. The raft engine and ledger.Apply never run under it: a replica that
// continued after a panic could diverge, so raftstore stops the node.
package contain
