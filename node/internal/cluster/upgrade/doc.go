// Package upgrade negotiates the ledger format among the members of a cluster.
//
// During a rolling upgrade, nodes of two releases run side by side. A replica stops on an unknown
// command, so a new ledger format is not used until every member can read it:
//
//  1. Each task shard's leader asks all members which format they support. Once all support the
//     newest, it proposes [ledger.Format] to its shard.
//  2. The control shard's leader does the same after every task shard has the new format. Every
//     node has the control shard, so a node that sees the format there may use it on any shard. See
//     [route.Router.RequireFormat].
//
// A node that does not implement the RPC is treated as running an older release.
//
// A node with Settings.HoldFormat vetoes any format above its hold that no shard has adopted yet. [Negotiator.ReleaseFormat]
// overrides the veto by proposing the format itself. It needs no state of its own: once one shard has the format,
// there is no way back, so the other shards follow even if the release was interrupted.
package upgrade
