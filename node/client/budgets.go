package client

import (
	"context"
	"net/url"
	"strconv"

	"github.com/quorate/quorate/node/api"
)

// PutBudget creates or replaces a usage limit for calls through the credential proxy.
func (c *Client) PutBudget(ctx context.Context, in api.Budget) (out api.Budget, err error) {
	err = c.call(ctx, requestTimeout, "PUT", "/v1/budgets/"+segment(in.Name), in, &out)
	return out, err
}

// Budgets lists the budgets with their current usage.
func (c *Client) Budgets(ctx context.Context) (api.BudgetList, error) {
	return get[api.BudgetList](ctx, c, requestTimeout, "/v1/budgets", nil)
}

// RemoveBudget deletes a budget.
func (c *Client) RemoveBudget(ctx context.Context, name string) error {
	return c.call(ctx, requestTimeout, "DELETE", "/v1/budgets/"+segment(name), nil, nil)
}

// Costs returns the usage and cost of calls through the credential proxy.
func (c *Client) Costs(ctx context.Context, f api.CostFilter) (api.CostList, error) {
	q := url.Values{}
	for name, v := range map[string]string{"agent_id": f.AgentID, "task_id": f.TaskID, "fleet_id": f.FleetID} {
		if v != "" {
			q.Set(name, v)
		}
	}
	if f.Days != 0 {
		q.Set("days", strconv.Itoa(f.Days))
	}
	return get[api.CostList](ctx, c, requestTimeout, "/v1/costs", q)
}
