// Package memnet is an in-memory TCP and UDP network for tests in virtual time.
//
// A cut link is silent, like a pulled cable: writes succeed, nothing is reset,
// and the bytes and the close of a connection arrive in order once the link is
// healed. Dials wait, and datagrams are lost.
//
// Hosts can have a delay and a limited uplink, which apply to TCP data.
//
// Writes never block, so there is no backpressure. There is no DNS and no TCP
// keepalive: only the application's own timeouts detect a silent peer.
package memnet
