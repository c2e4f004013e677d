// Package route routes commands and reads to the shard that owns the data.
//
// A [Router] tracks the local replicas, shard leaders and peer connections. It proposes commands on
// the shard's leader and serves linearizable or local reads. The package also assigns the method
// numbers of all inter-node RPCs. Higher-level services embed the Router.
//
// It neither builds the services' commands nor inspects task contents.
package route
