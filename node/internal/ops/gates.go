package ops

import (
	"context"

	"github.com/quorate/quorate/node/api"
)

type gateName struct {
	Name string `path:"name"`
}

type putGate struct {
	gateName
	Body api.NamedGate
}

// gateTable returns the quality gate operations.
func gateTable(b Backend) []Operation {
	return []Operation{
		row("PUT", "/v1/gates/{name}", "put_gate", "Create or update a quality gate that checks the results of a fleet or capability. It applies to tasks submitted afterwards.", Operate,
			func(ctx context.Context, in putGate) (api.NamedGate, error) {
				in.Body.Name, in.Body.By = in.Name, actorName(ctx, in.Body.By)
				return b.PutGate(ctx, in.Body)
			}),
		row("GET", "/v1/gates", "list_gates", "List quality gates and the agents that check results.", Look, func(ctx context.Context, _ none) (api.GateList, error) { return b.Gates(ctx) }),
		row("DELETE", "/v1/gates/{name}", "remove_gate", "Delete a quality gate.", Operate, func(ctx context.Context, in gateName) (none, error) {
			return none{}, b.RemoveGate(ctx, in.Name, actorName(ctx, ""))
		}),
	}
}
