package ops

import (
	"context"

	"github.com/quorate/quorate/node/api"
)

type putBudget struct {
	credentialName
	Body api.Budget
}

type costQuery struct {
	AgentID string `query:"agent_id"`
	TaskID  string `query:"task_id"`
	FleetID string `query:"fleet_id"`
	Days    int    `query:"days"`
}

// budgetTable returns the budget and cost operations.
func budgetTable(b Backend) []Operation {
	return []Operation{
		row("PUT", "/v1/budgets/{name}", "put_budget", "Create or update a budget, which sets rate, daily and concurrency limits on proxied calls. Changing a limit does not reset its usage.", Operate,
			func(ctx context.Context, in putBudget) (api.Budget, error) {
				in.Body.Name, in.Body.By = in.Name, actorName(ctx, in.Body.By)
				return b.PutBudget(ctx, in.Body)
			}),
		row("GET", "/v1/budgets", "list_budgets", "List budgets and their usage.", Look, func(ctx context.Context, _ none) (api.BudgetList, error) { return b.Budgets(ctx) }),
		row("DELETE", "/v1/budgets/{name}", "remove_budget", "Delete a budget.", Operate, func(ctx context.Context, in credentialName) (none, error) {
			return none{}, b.RemoveBudget(ctx, in.Name, actorName(ctx, ""))
		}),
		row("GET", "/v1/costs", "list_costs", "List the cost of proxied calls by day, credential, agent and task.", Look, func(ctx context.Context, q costQuery) (api.CostList, error) {
			return b.Costs(ctx, api.CostFilter(q))
		}).fleetScoped(),
	}
}

func (g *guard) Costs(ctx context.Context, f api.CostFilter) (api.CostList, error) {
	if err := scopeFleet(ctx, &f.FleetID); err != nil {
		return api.CostList{}, err
	}
	return g.Backend.Costs(ctx, f)
}
