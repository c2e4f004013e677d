// Package peer is the transport between nodes. Each pair of nodes shares one framed
// TCP connection for the raft messages of all shards, RPCs and notifications.
// Snapshots and bootstrap requests use separate connections.
//
// Heartbeats never wait behind entries. Main connections and snapshot streams pass
// only a delay-based window of data to the socket, and urgent frames bypass the rest
// (window.go, pacing.go). Peers negotiate this with an offer (offer.go); without
// one, frames are sent whole and in order.
//
// # Types
//
// [Transport] owns the listener, dialers and connections. [Handler] processes
// incoming messages. [Config] sets the node's identity and limits. Callers branch
// on [RemoteError], [RefusedError], [ErrPeerDown], [ErrCallLost] and [ErrOverloaded].
//
// # Life cycle
//
//	t, err := peer.Listen(cfg)  // binds, but does not accept yet
//	t.SetForm(former.Answer)    // sets the bootstrap handler
//	t.Start()                   // serves bootstrap connections
//	t.SetHandler(h)             // after bootstrap
//	t.SetCluster(clusterID)     // starts dialling and accepting peers
//	t.SetPeer(id, nodeID, addr) // at any time, and when an address changes
//	t.Close()                   // waits for the goroutines
//
// # Invariants
//
//   - The node with the smaller raft ID dials. Each pair has at most one main
//     connection. A new one, as after a restart, replaces the old one only after
//     the old one has been torn down and reported. A connection that still responds
//     is not replaced (duplicate.go).
//   - For each connection the handler sees PeerUp, the messages, then PeerDown.
//     PeerDown follows a FIN or RST immediately, or Config.DeadAfter without traffic.
//   - Notifications arrive in order, and so do the raft messages of one shard that
//     are not urgent. All other frames may overtake each other.
//   - A frame's length, CRC-32C, type and encoding are validated before use. An
//     invalid frame closes the connection and has no other effect.
//   - A full queue never blocks a sender. Raft messages are dropped, and raft resends
//     them. Calls and notifications fail with ErrOverloaded.
//   - ErrPeerDown and ErrOverloaded mean that the message was not delivered.
//     ErrCallLost means that it may have been.
//   - A Handler owns the slices passed to it. Send, Call and Notify copy their
//     arguments before returning.
//
// # Non-goals
//
// The package does not manage membership, order calls or provide TLS other than
// through [Guard]. It never retries, because only the caller knows if that is safe.
//
// # Goroutines
//
//	name       started by      exits when
//	accept     Transport       the listener is closed
//	accepted   accept          the handshake ends or exceeds HandshakeTimeout
//	dial       Transport       Close or RemovePeer is called; one per peer with a larger raft ID
//	watch      Transport       Close or RemovePeer is called, or a duplicate is found; one per peer
//	serve      accepted, dial  read, write and keepAlive have exited; one per connection
//	read       serve           the connection is closed
//	write      serve           the outbox is closed
//	keepAlive  serve           the connection is closed
//	request    read            the handler returns; closing the connection cancels its context
//	respond    a [Server]      the full queue has space again, or the connection is closed
//
// Close waits for all of them except respond, which no longer blocks at that point.
//
// # Design decisions
//
//   - Heartbeats share a connection with entries, behind a delay-based window (window.go). A second connection would
//     bypass the socket buffer, but not the link's own queue.
package peer
