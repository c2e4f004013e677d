// Package join has the exchange by which a node becomes a member of an existing cluster, or rejoins it.
//
// A node that discovers an existing cluster acts as a gateway and keeps requesting membership until
// `quorate node add` admits its node ID. It starts as a learner of the control shard, and serves
// requests itself once its replica has applied its own join entry.
//
// A node without its data directory (node.Config.Rejoin), or with a damaged one, sends the same request with a new raft ID.
// Package members decides; this package has the messages (protocol.go), the requesting side ([Applicant]), the
// explanations of a wrong cluster key (keys.go) and the view of the nodes that wait ([Gateways]).
package join
