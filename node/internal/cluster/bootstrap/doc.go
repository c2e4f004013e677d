// Package bootstrap forms a cluster from independent nodes, and stores each node's
// identity.
//
// # Types
//
// [Identity] holds a node's name, raft ID and cluster. It is stored in identity.json
// with a checksum, and replaced atomically. A damaged file is an error and is never
// treated as missing. [Open] loads or creates it. A [Bootstrapper] runs the protocol:
// [Bootstrapper.Run] sends requests and [Bootstrapper.Answer] handles them. Both drive a pure
// state machine, which the simulation tests also use.
//
// # Protocol
//
// Bootstrap is a two-phase commit. A node that sees Expect candidates and has the
// lowest raft ID among them becomes the coordinator. It generates a cluster ID, picks
// the Expect lowest raft IDs as founders, and asks each for a promise (prepare). Once
// all have promised, it commits by writing the cluster to its own identity, and
// notifies the founders. Otherwise it aborts after a timeout and backs off randomly.
//
// # Safety
//
//   - A node is durably in one state: free, promised to one bootstrap, or part of one
//     cluster. A promise is persisted before it is sent, and membership is permanent.
//   - A bootstrap commits only after every founder has promised. The coordinator's
//     open ballot counts as its promise, and it drops that before promising another.
//   - A promise ends only when the bootstrap commits, or when it provably never will.
//     Either the coordinator reports that it aborted or forgot the bootstrap (it never
//     reuses the ID), or another founder belongs to a different cluster (so that
//     founder was released or never promised).
//
// If two bootstraps with a common founder committed, that founder would have promised
// the second while bound by the first or after joining it. Neither is possible, so
// committed clusters have disjoint founders. With fewer than 2·Expect nodes, there is
// at most one cluster. This does not depend on timing, message order, duplicates or
// gossip.
//
// A free node that discovers an existing cluster becomes a gateway to it (Joined) and
// never bootstraps.
//
// # Limitations
//
//   - With 2·Expect or more nodes, two partitions can each bootstrap a cluster. Expect
//     must be more than half the number of nodes that are started together.
//   - Expect nodes that have lost their data bootstrap again unless they reach a
//     survivor. With Config.Cautious, they wait as long as any seed is silent.
//   - If the coordinator is permanently lost between promise and decision, the other
//     founders block, and Waiting reports it. Such a cluster has never served a
//     request, so it is safe to delete the founders' data directories.
//   - A data directory restored from an older copy may lack a promise. The node detects
//     this and stops when it meets the cluster that it founded.
//
// # Goroutines
//
//	exchange  Run  one per request of a round; exits within 2 s
package bootstrap
