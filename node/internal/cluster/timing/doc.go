// Package timing derives every timeout that depends on the network between nodes.
//
// A network profile sets the heartbeat interval and the election timeout, and
// either can be overridden. Other packages declare their timeouts for a LAN and
// pass them through a method of [Timing], which leaves them unchanged for the
// default settings and never shortens them.
//
// Safety must not depend on a timeout being equal on two nodes, because
// settings differ during a rolling change.
//
// # Derived timeouts
//
// E is the election timeout minus 1 s.
//
//   - A silent peer connection is closed: the election timeout, at least 3 s (lan 3 s, wan 10 s).
//   - A request, including retries inside the cluster: adds 2 × E (lan 10 s, wan 28 s).
//   - Peer handshake: adds E / 3 (lan 5 s, wan 8 s).
//   - One call to a peer: adds E / 3 and four measured round trips (lan 3 s, wan 6 s).
//   - A peer's status, or its lease report to a new leader: as for a call (lan 1 s, wan 4 s).
//   - Pings, leader announcements, replica checks, queue depths: slow down with the heartbeat, up to
//     tenfold (lan 0.1 to 2 s, wan 1 to 20 s).
//   - Gossip probes: WAN timing if the profile is wan or the election timeout exceeds 3 s (lan 1 s, wan 10
//     s).
//
// # Large transfers
//
// With either profile, a node sends only as much data as a link delivers in little more than one round
// trip, and queues the rest, including snapshots. During a large transfer:
//
//   - Heartbeats and votes bypass the queue, so it causes no election.
//   - Renewals, small reads and small writes to other shards overtake it.
//   - Writes to the same shard wait, because the log is ordered. So does the first renewal of a lease that
//     is not yet replicated.
//   - Request timeouts restart while it makes progress, for up to two more minutes.
//
// The leader sends a task to each follower once, and a follower that receives the request forwards it
// first. Reading the task through a follower transfers it again.
//
// While requests can take longer than 10 s, "GET /healthz" returns the node's request timeout in seconds
// in the header Quorate-Timeout. The CLI and the Go client check it before they abandon a request, unless
// --patience is under 10 s.
//
// If a link slows down abruptly under heavy load, the data already sent can delay heartbeats once.
//
// # Mixed settings
//
// A mixed cluster is stable, because nodes use the shortest heartbeat interval among them.
//
// # Tests
//
//   - A large task on a thin link causes no election, leaders stay near the quorum, and mixed network profiles are
//     stable. Run "go test -tags integration ./node/internal/cluster/clustertest" (test files timing*).
package timing
