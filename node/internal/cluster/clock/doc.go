// Package clock provides a node's ledger time.
//
// A [Clock] compares the local clock with those of its peers and keeps a steady pace when the
// system clock changes. It does no I/O: package node passes it the peers' readings.
package clock
