// Package keyring stores a node's copy of the cluster key and rotates it without downtime.
//
// [Ring] exists before the node joins a cluster. It persists the keys and supplies them to TLS and
// gossip. [Keyring] follows the rotation stage recorded in the control shard: all members receive
// the new key, then all sign with it, then the old key is retired. Any two members share a key at
// every stage, so no connection is rejected.
//
// Keys travel only over TLS connections between nodes. The ledger stores CA fingerprints, never
// keys.
package keyring
