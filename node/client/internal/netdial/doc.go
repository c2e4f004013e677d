// Package netdial opens a client's connections to nodes. dial.py and dial.ts implement the same rules for the other
// SDKs, and the tables in testdata test all three. TestClientRoutes in chaos/e2e/interop runs routes.json.
//
// # Routes
//
// A proxy variable is often set for other programs, on a host that reaches its cluster directly. Such a proxy may be
// down, hang, refuse the port or intercept TLS. So a connection has two routes:
//
//   - The tunnel (HTTP CONNECT) starts first. It counts as open only after the node's certificate is verified. The
//     first tunnel to an address must also return a response to HEAD /healthz, because a proxy may accept CONNECT and
//     then serve its own error page.
//   - The direct route starts when the tunnel has failed, or has taken headStart. It is repeated while the tunnel is
//     pending, so that a hanging proxy does not hide a node that has just started.
//
// Without TLS, a proxy can read tokens or pose as the node. The direct route therefore comes first, and the tunnel
// starts only when it has failed. The health check must then return its request ID or a problem document. For as long
// as tunnels to that address work, they start first, so a network that drops direct connections delays only the first.
//
// The first open route wins, and no request is sent on the other. After the direct route has won, the proxy is not
// used until every connection has failed for directGrace. A useless proxy therefore delays one connection of a client,
// and no failover.
//
// If both routes fail, the error wraps that of the direct route. An intercepting proxy must not make a node that is
// only restarting look untrusted, which would end the retries.
//
// # Timeouts
//
// A short timeout finds a dead node quickly, but a resolver waits five seconds for a silent name server. A direct
// TCP handshake therefore always has firstTimeout, while the timeout of anything that may include a name lookup doubles
// each time it expires, up to maxTimeout. All addresses share it, because they share the name servers. After a
// slow connection it is twice the time that was needed, and after a fast one it is firstTimeout again.
//
// A caller's dial function does not show its lookup, so its timeout also doubles per address. That ends as soon as
// any node responds, so that a dead node does not slow down a later failover.
package netdial
