// Package driver holds what the chaos run and the two demos have in common: progress output,
// polling, killing a leader and comparing the nodes' ledgers.
package driver
