package health

import (
	"context"
	"strconv"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
)

// Ops holds the API operations of this package.
var Ops = &ops.Group{Tag: "Health"}

// reporter is implemented by the node, so that these operations work before the node has joined a cluster.
type reporter interface {
	Cluster(ctx context.Context) (api.Cluster, error)
	Doctor(ctx context.Context) (api.Doctor, error)
}

// Operations that report status.
var (
	ClusterOp = ops.Declare(Ops, "cluster", "GET /v1/cluster", "Get the status of the cluster's nodes, shards, queues and agents. Tasks and agents are counted only in the fleets that the caller may access.",
		ops.View, ops.ByHandler, ops.NoInput(reporter.Cluster))
	DoctorOp = ops.Declare(Ops, "doctor", "GET /v1/doctor", "Run health checks for each layer and suggest fixes.",
		ops.View, ops.ByHandler, ops.NoInput(reporter.Doctor))
	WhyOp = ops.Declare(Ops, "why", "GET /v1/tasks/{id}/why", "Explain a task's state and what it is waiting for.",
		ops.View, ops.OfTask(""), (*Health).Why)
	LayersOp = ops.Declare(Ops, "osi_model", "GET /v1/osi-model", "List the layers of the Agent OSI Model, with the cluster's features and health in each.",
		ops.View, ops.ByHandler, ops.NoInput(osiLayers))
	LayerOp = ops.Declare(Ops, "osi_layer", "GET /v1/osi-model/layer/{n}", "Get one layer of the Agent OSI Model.",
		ops.View, ops.ByHandler, osiLayer)
	DependenciesOp = ops.Declare(Ops, "osi_dependencies", "GET /v1/osi-model/dependencies", "List the dependencies between layers.",
		ops.View, ops.ByHandler, func(reporter, context.Context, ops.None) (out api.LayerDependencies, _ error) {
			for _, x := range api.LayerTable() {
				out.Dependencies = append(out.Dependencies, api.LayerDependency{Layer: x.Layer, Name: x.Name, DependsOn: x.DependsOn})
			}
			return out, nil
		})
)

// osiLayers returns the layers, annotated with the cluster's health checks.
func osiLayers(b reporter, ctx context.Context) (api.Layers, error) {
	out := api.Layers{Model: "Agent OSI Model", Source: "Works With Agents, CC BY 4.0", Layers: api.LayerTable()}
	d, err := b.Doctor(ctx)
	if err != nil {
		return out, err
	}
	out.NodeID = d.NodeID
	for _, c := range d.Checks {
		if c.Layer < 1 || c.Layer > len(out.Layers) {
			continue
		}
		x := &out.Layers[c.Layer-1]
		if x.Checks = append(x.Checks, c); severities[c.Status] > severities[x.Status] {
			x.Status = c.Status
		}
	}
	return out, nil
}

// osiLayer returns one layer, annotated with its health checks.
func osiLayer(b reporter, ctx context.Context, number string) (api.Layer, error) {
	n, err := strconv.Atoi(number)
	if err != nil || n < 1 || n > len(api.LayerTable()) {
		return api.Layer{}, problem.NoSuchResource("layer " + number)
	}
	all, err := osiLayers(b, ctx)
	return all.Layers[n-1], err
}
