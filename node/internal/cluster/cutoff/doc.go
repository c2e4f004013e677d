// Package cutoff limits the effect of a delayed release, resignation or deregistration request.
//
// Such a request can arrive after its sender has timed out and acquired the same resource again. The
// request's cutoff is one log index per shard, read while the sender was still waiting. The ledger does not
// let the request affect anything acquired after that index. Servers store a [Request] in the context, and
// route.Router.Cutoff derives the cutoff from it.
package cutoff
