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
// # Wrong clocks
//
// docs/reference/clock-changes.md lists the effect of a clock change on each kind of timer. These rules refine it:
//
//   - A sleep or timeout also keeps its remaining time through a restart if it began under an evidently wrong clock:
//     more than a day behind the ledger, or before the year 2000.
//   - A clock that is less than a day ahead at a start of all nodes cannot be told from downtime, and shortens
//     reservations and terms like downtime does.
//   - A request's deadline and not_before are read by the system clock. One exception serves a caller with the right
//     time while the nodes wait for NTP. If the gap exceeds a day and no clock_step skipped the present, a time from
//     an hour before ledger time to one gap after it is read as ledger time.
//
// # Tests
//
//   - An incorrect clock does not affect leases or deadlines. Run
//     "go test -tags integration ./node/internal/work/agents/clustertest -run Clock".
//   - A wrong boot clock or a correction stops no duration and ends no ownership. Run
//     "go test -tags integration ./node/internal/cluster/clock ./node/internal/cluster/clustertest" (test files clock*).
package clock
