// Package liveness distinguishes a client that closed its connection from one
// that went silent.
//
// A closed connection shows that an agent has exited, and its tasks are
// reassigned at once. Silence shows nothing: the agent may still be working
// behind a broken link, so its leases must run until they expire.
//
// A client also closes a connection that it finds silent, and the node sees that
// close when the link recovers. A close therefore counts only if data arrived
// regularly until shortly before it. In unclear cases, the client counts as silent.
//
// A proxy closes its connection both when its client exits and when it restarts
// itself. A node cannot tell these apart, so its clients keep their leases until they expire.
//
// # Detection
//
//   - If a connection closes after more than about 5 s without traffic, the node treats the agent as unresponsive,
//     not as exited, because a client also closes a connection that it finds dead.
//   - The SDKs and Client.Session send a keepalive every 5 s, so that a frozen worker becomes unresponsive. A blocked
//     event loop in TypeScript stops it too. An HTTP/1.1 session that was opened without the header
//     "X-Quorate-Keepalives: true" keeps its agent healthy for as long as it is open.
//   - The SDKs, the Go client and the CLI send their local TCP port in X-Quorate-Source-Port, and the node infers a
//     proxy if it sees another port. NAT that changes ports also counts. For other clients, the node looks for
//     X-Forwarded-For, X-Forwarded-Proto, Forwarded or Via.
package liveness
