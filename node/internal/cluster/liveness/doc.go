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
// itself. Only a reconnection tells these apart, so its clients get more time.
package liveness
