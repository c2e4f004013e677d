package ops

import (
	"context"
	"strconv"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

type layerNumber struct {
	N string `path:"n"`
}

// layerTable returns the Agent OSI Model operations.
func layerTable(b Backend) []Operation {
	return []Operation{
		row("GET", "/v1/osi-model", "osi_model", "List the layers of the Agent OSI Model, with the cluster's features and health in each.", Look,
			func(ctx context.Context, _ none) (api.Layers, error) { return Layers(ctx, b) }),
		row("GET", "/v1/osi-model/layer/{n}", "osi_layer", "Get one layer of the Agent OSI Model.", Look,
			func(ctx context.Context, in layerNumber) (api.Layer, error) { return Layer(ctx, b, in.N) }),
		row("GET", "/v1/osi-model/dependencies", "osi_dependencies", "List the dependencies between layers.", Look,
			func(context.Context, none) (api.LayerDependencies, error) { return Dependencies(), nil }),
	}
}

// Layers returns the layers, annotated with the cluster's health checks.
func Layers(ctx context.Context, b Backend) (api.Layers, error) {
	out := api.Layers{Model: "Agent OSI Model", Source: "Works With Agents, CC BY 4.0", Layers: api.LayerTable()}
	d, err := b.Doctor(ctx)
	if err != nil {
		return out, err
	}
	out.NodeID = d.NodeID
	rank := map[string]int{"warn": 1, "fail": 2}
	for _, c := range d.Checks {
		if c.Layer < 1 || c.Layer > len(out.Layers) {
			continue
		}
		x := &out.Layers[c.Layer-1]
		if x.Checks = append(x.Checks, c); rank[c.Status] > rank[x.Status] {
			x.Status = c.Status
		}
	}
	return out, nil
}

// Layer returns one layer, annotated with its health checks.
func Layer(ctx context.Context, b Backend, number string) (api.Layer, error) {
	n, err := strconv.Atoi(number)
	if err != nil || n < 1 || n > len(api.LayerTable()) {
		return api.Layer{}, problem.NoSuchResource("layer " + number)
	}
	all, err := Layers(ctx, b)
	return all.Layers[n-1], err
}

// Dependencies returns the dependencies between layers.
func Dependencies() (out api.LayerDependencies) {
	for _, x := range api.LayerTable() {
		out.Dependencies = append(out.Dependencies, api.LayerDependency{Layer: x.Layer, Name: x.Name, DependsOn: x.DependsOn})
	}
	return out
}
