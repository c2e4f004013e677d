// Package cutoff limits the effect of a delayed release, resignation or deregistration request.
//
// Such a request can arrive after its sender has timed out and acquired the same resource again. The
// request's cutoff is one log index per shard, read while the sender was still waiting. The ledger does not
// let the request affect anything acquired after that index. Servers store a [Request] in the context, and
// route.Router.Cutoff derives the cutoff from it.
//
// # What a request affects
//
// A release, resignation or deregistration reports success, but does not affect any reservation, handoff,
// candidacy or registration made after its cutoff. Requesting a held resource again counts as a new acquisition;
// a renewal or a heartbeat does not. Depending on what the request includes, it affects only the following:
//
//   - Quorate-Cutoff, from GET /v1/cutoff: State that existed when the cutoff was read. The Go client, the CLI,
//     the hooks and MCP over standard input send this header automatically.
//   - epoch=N (release) or "term":N (resign): That specific grant or term.
//   - Idempotency-Key: State that existed when the first request with that key arrived. Use a new key for each
//     release.
//   - none of these: State that existed when the request arrived. The request is dropped if its sender has
//     already closed the connection.
//
// Both headers also work on /mcp and /wwa, and through forwarding between nodes. Two cases are not covered:
//
//   - A delayed request without a cutoff, epoch, term or key, as from an MCP client over HTTP, looks new while
//     its connection is open, so it can release a newer reservation. This can happen behind a proxy that ignores
//     client disconnects, or if the disconnect arrives after the grace period.
//   - A delayed POST /v1/reservations or elect-leader acquires the resource again. Other agents wait until it
//     expires, but no holder loses a resource and no lease is shortened.
package cutoff
