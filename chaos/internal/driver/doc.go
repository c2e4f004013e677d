// Package driver holds the code that the chaos run shares with the two demos: progress output, polling,
// killing a leader and comparing the nodes' ledgers.
package driver
