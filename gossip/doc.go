// Package gossip tracks which nodes are probably alive, with their addresses and
// metadata. It wraps memberlist (SWIM with Lifeguard). The results are hints:
// correctness never depends on them, and they never change raft membership.
//
// # Types
//
// [Gossip] is a running instance. [Member] is a live node with its [Meta], which
// is at most 512 bytes when encoded. [Config] sets the seeds, callbacks and cluster
// name. The name labels every packet, so differently named clusters never merge.
//
// # Life cycle
//
//	g, err := gossip.Open(cfg) // binds; seeds are contacted in the background
//	g.Members()                // call at any time; OnChange signals changes
//	g.SetMeta(m)               // broadcast in the background
//	g.Leave(timeout)           // optional: notify the other nodes
//	g.Close()
//
// # Invariants
//
//   - memberlist invokes delegates under its lock. They copy their arguments into
//     a private table and wake a goroutine that runs the user's callbacks.
//   - Members reads only that table, because memberlist mutates its own node list
//     while readers hold references to it.
//   - An oversized or malformed Meta is rejected. Its sender is logged and ignored.
//   - A node with the same cluster name but a different non-zero [Meta].ClusterID
//     is rejected along with its view of other nodes. A reassigned address or a
//     cluster restored next to the original must not merge two clusters.
//   - Seeds and Known addresses without a live member are resolved and contacted
//     at least every RejoinMax, because memberlist alone never heals a full partition.
//   - A node of another cluster receives the reason for its rejection. If a seed
//     just closes the connection, the node retries, since a proxy may be in between.
//   - A node whose key is rejected can request a public description of the seed's
//     keys ([Gossip.KeysAt]). Nothing else is sent in plain text.
//   - The advertised address is a specific IP, even when the node listens on a
//     wildcard address ([OwnIP]).
//
// # Non-goals
//
// The package provides no user messages, cluster membership or per-node
// authentication. Without a key, anyone who can reach the port can participate.
//
// # Goroutines
//
// Open starts all goroutines and Close stops them.
//
//	memberlist's own  exit shortly after Close returns
//	notify            runs OnChange, OnConflict, OnMoved, OnForeign and OnRefused
//	spread            re-advertises this node after SetMeta
//	receive, accept   read the UDP and TCP sockets
//	rejoin            contacts seeds and known addresses
package gossip
