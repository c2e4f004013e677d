// Package keyowner finds the shard that owns an idempotency key.
//
// After a cluster has grown, a key may still belong to a task of a former owner; see ledger/shard/generations.go.
// A request passes a former owner only with proof that it lacks the key. Stopping too early is always safe: the shard
// then responds with key_moved, and [Reroute] routes the request again.
package keyowner
