// Package harness holds the concurrency and file helpers that package bench shares with module
// bench/peers.
package harness
