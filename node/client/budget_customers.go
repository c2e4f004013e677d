package client

import (
	"context"
	"errors"

	"github.com/quorate/quorate/node/api"
)

var errEmptyBudgetCustomer = errors.New("client: the customer ID is empty; for the calls without a customer, use the NoCustomer methods")

// callCustomerBudget sends a request about one customer in a budget.
func (c *Client) callCustomerBudget(ctx context.Context, method, budget, customer string, in, out any) error {
	if customer == "" {
		return errEmptyBudgetCustomer
	}
	return c.call(ctx, requestTimeout, method, "/v1/budgets/"+segment(budget)+"/customers/"+segment(customer), in, out)
}

func noCustomerPath(budget string) string { return "/v1/budgets/" + segment(budget) + "/no-customer" }

// CustomerBudget calls GET /v1/budgets/{name}/customers/{id}. It returns a customer's spending and remaining amounts in a
// budget with EachCustomer, also before the customer's first call.
func (c *Client) CustomerBudget(ctx context.Context, budget, customer string) (out api.CustomerBudget, err error) {
	err = c.callCustomerBudget(ctx, "GET", budget, customer, nil, &out)
	return out, err
}

// PutBudgetOverride calls PUT /v1/budgets/{name}/customers/{id}. It replaces one customer's amounts, and keeps the usage.
func (c *Client) PutBudgetOverride(ctx context.Context, budget, customer string, in api.BudgetOverride) (out api.CustomerBudget, err error) {
	err = c.callCustomerBudget(ctx, "PUT", budget, customer, in, &out)
	return out, err
}

// RemoveBudgetOverride calls DELETE /v1/budgets/{name}/customers/{id}. The customer then follows the budget.
func (c *Client) RemoveBudgetOverride(ctx context.Context, budget, customer string) error {
	return c.callCustomerBudget(ctx, "DELETE", budget, customer, nil, nil)
}

// NoCustomerBudget is [Client.CustomerBudget] for the account that the calls without a customer share.
func (c *Client) NoCustomerBudget(ctx context.Context, budget string) (out api.CustomerBudget, err error) {
	err = c.call(ctx, requestTimeout, "GET", noCustomerPath(budget), nil, &out)
	return out, err
}

// PutNoCustomerOverride is [Client.PutBudgetOverride] for the calls without a customer.
func (c *Client) PutNoCustomerOverride(ctx context.Context, budget string, in api.BudgetOverride) (out api.CustomerBudget, err error) {
	err = c.call(ctx, requestTimeout, "PUT", noCustomerPath(budget), in, &out)
	return out, err
}

// RemoveNoCustomerOverride is [Client.RemoveBudgetOverride] for the calls without a customer.
func (c *Client) RemoveNoCustomerOverride(ctx context.Context, budget string) error {
	return c.call(ctx, requestTimeout, "DELETE", noCustomerPath(budget), nil, nil)
}
