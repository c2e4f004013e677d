package ops

import (
	"context"

	"github.com/quorate/quorate/node/api"
)

func clusterTable(b Backend) []Operation {
	return []Operation{
		row("GET", "/v1/cluster", "cluster", "Get the status of the cluster's nodes, shards, queues and agents.", Look, func(ctx context.Context, _ none) (api.Cluster, error) { return b.Cluster(ctx) }),
		row("GET", "/v1/doctor", "doctor", "Run health checks for each layer and suggest fixes.", Look, func(ctx context.Context, _ none) (api.Doctor, error) { return b.Doctor(ctx) }),
		row("GET", "/v1/nodes", "list_nodes", "List the cluster's nodes, including removed nodes and admitted nodes that have not joined.", Look, func(ctx context.Context, _ none) (api.NodeList, error) {
			return b.Nodes(ctx)
		}),
		row("POST", "/v1/nodes", "add_node", "Admit a node by ID, so that it can be started with --join. The ID must not belong to a current or removed node.", Operate,
			func(ctx context.Context, in struct{ Body api.AddNode }) (api.ClusterNode, error) {
				return b.AddNode(ctx, in.Body.NodeID, in.Body.PeerAddr, actorName(ctx, ""))
			}),
		row("POST", "/v1/nodes/{id}/promote", "promote_node", "Promote a caught-up joining node to a full member, or end a drain or maintenance.", Operate, nodeHandler(b.PromoteNode)),
		row("POST", "/v1/nodes/{id}/maintenance", "maintain_node", "Put a node in maintenance. Its replicas are not moved, however long it is down.", Operate, nodeHandler(b.MaintainNode)),
		row("POST", "/v1/nodes/{id}/drain", "drain_node", "Move a node's replicas and leaderships to other nodes.", Operate, nodeHandler(b.DrainNode)),
		row("POST", "/v1/nodes/{id}/remove", "remove_node", "Permanently remove a node, whether it is up or down. Its ID cannot be reused.", Operate, nodeHandler(b.RemoveNode)),
		row("POST", "/v1/nodes/join", "join", "Join the cluster as an admitted node. For use by nodes only.", Join, func(ctx context.Context, in struct{ Body api.JoinRequest }) (api.JoinAnswer, error) {
			return b.Join(ctx, in.Body)
		}),
	}
}

func nodeHandler(do func(ctx context.Context, nodeID, by string) (api.ClusterNode, error)) func(context.Context, taskID) (api.ClusterNode, error) {
	return func(ctx context.Context, in taskID) (api.ClusterNode, error) {
		return do(ctx, in.ID, actorName(ctx, ""))
	}
}
