package members

import (
	"context"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/upgrade"
	"github.com/quorate/quorate/node/internal/ops"
)

// Ops holds the API operations of this package.
var Ops = &ops.Group{Tag: "Nodes"}

// nodeDirectory is implemented by the node, which adds information that Members lacks to the responses.
type nodeDirectory interface {
	Nodes(ctx context.Context) (api.NodeList, error)
	Join(ctx context.Context, j api.JoinRequest) (api.JoinAnswer, error)
}

// Operations on nodes.
var (
	ListOp = ops.Declare(Ops, "list_nodes", "GET /v1/nodes", "List the cluster's nodes, including removed nodes and admitted nodes that have not joined.",
		ops.View, ops.ByHandler, ops.NoInput(nodeDirectory.Nodes))
	_ = ops.Declare(Ops, "add_node", "POST /v1/nodes", "Admit a node by ID, so that it can be started with --join. The ID must not belong to a current node, nor to a removed one unless reuse_id is set.",
		ops.Operate, ops.ClusterWide, (*Members).AddNode)
	_ = ops.Declare(Ops, "set_replication", "PUT /v1/cluster/replication", "Set the number of replicas of each shard. GET /v1/cluster shows the setting and the progress.",
		ops.Operate, ops.ClusterWide, (*Members).SetReplication, ops.Client("SetReplication"))
	_ = ops.Declare(Ops, "set_growth", "PUT /v1/cluster/growth", "Limit the number of task shards that the cluster grows to. GET /v1/cluster shows the setting and the progress.",
		ops.Operate, ops.ClusterWide, (*Members).SetGrowth, ops.Client("SetGrowth"))
	_ = ops.Declare(Ops, "release_format", "POST /v1/cluster/format/release", "Adopt the newest ledger format despite --hold-format. This cannot be undone.",
		ops.Operate, ops.ClusterWide, ops.NoInput((*upgrade.Negotiator).ReleaseFormat), ops.Client("ReleaseFormat"))
	_ = ops.Declare(Ops, "verification_period", "GET /v1/cluster/verification", "Get the period after a restore in which new effects are verified before their first run.",
		ops.View, ops.ByHandler, ops.NoInput((*Members).VerificationPeriod), ops.Client("VerificationPeriod"))
	_ = ops.Declare(Ops, "end_verification_period", "POST /v1/cluster/verification/end", "End the verification of new effects, and run those that wait for it. Effects of restored tasks stay in doubt. This cannot be undone.",
		ops.Operate, ops.ClusterWide, ops.NoInput((*Members).EndVerificationPeriod), ops.Client("EndVerificationPeriod"))
	_ = ops.Declare(Ops, "promote_node", "POST /v1/nodes/{id}/promote", "Promote a caught-up joining node to a full member, or end a drain or maintenance.",
		ops.Operate, ops.ClusterWide, (*Members).PromoteNode)
	_ = ops.Declare(Ops, "maintain_node", "POST /v1/nodes/{id}/maintenance", "Put a node in maintenance. Its replicas are not moved, however long it is down.",
		ops.Operate, ops.ClusterWide, (*Members).MaintainNode)
	DrainOp = ops.Declare(Ops, "drain_node", "POST /v1/nodes/{id}/drain", "Move a node's replicas and leaderships to other nodes.",
		ops.Operate, ops.ClusterWide, (*Members).DrainNode)
	_ = ops.Declare(Ops, "remove_node", "POST /v1/nodes/{id}/remove", "Permanently remove a node, whether it is up or down. Its data directory cannot be used again.",
		ops.Operate, ops.ClusterWide, (*Members).RemoveNode)
	_ = ops.Declare(Ops, "join", "POST /v1/nodes/join", "Join the cluster as an admitted node. For use by nodes only.",
		ops.Join, ops.ClusterWide, nodeDirectory.Join)
)
