// Package clock provides a node's ledger time.
//
// A [Clock] compares the local clock with those of its peers and with the ledger's timestamps, and keeps a
// steady pace when the system clock changes. It does no I/O: package node passes it the peers' readings, and
// package route the timestamps.
//
// # Invariants
//
//   - Ledger time keeps passing whatever the wall clocks show. If they are behind the ledger's newest
//     timestamp, it continues from that timestamp.
//   - A forward jump is recorded before it takes effect, so that [Clock.Timestamp] can hold it back until the
//     shard has postponed its running durations.
//
// # Tests
//
//   - An incorrect clock does not affect leases or deadlines. Run
//     "go test ./node/internal/work/agents/clustertest -run Clock".
//   - A wrong boot clock or a correction stops no duration and ends no ownership. Run
//     "go test ./node/internal/cluster/clock ./node/internal/cluster/clustertest" (test files clock*).
package clock
