// Package cutoff describes what a release, a resignation or a deregistration may end.
//
// Such a request can arrive after its sender has given up on it and acquired the same
// thing again. Its cutoff is a log index for each shard, read while the sender was still
// waiting; the ledger ends nothing that was requested after it. Servers put what they know
// about a request into its context, and route.Router.Cutoff derives the cutoff from that.
package cutoff
