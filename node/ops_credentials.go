package node

import (
	"context"

	"github.com/quorate/quorate/node/api"
)

// PutCredential creates or replaces a secret that agents can use but not read.
func (n *Node) PutCredential(ctx context.Context, in api.NewCredential) (api.Credential, error) {
	return on(n, func(c *core) (api.Credential, error) { return c.secrets.Put(ctx, in) })
}

// Credentials lists the credentials, without their secrets.
func (n *Node) Credentials(ctx context.Context) (api.CredentialList, error) {
	return on(n, func(c *core) (api.CredentialList, error) { return c.secrets.List(ctx) })
}

// Credential returns one credential without its secret.
func (n *Node) Credential(ctx context.Context, name string) (api.Credential, error) {
	return on(n, func(c *core) (api.Credential, error) { return c.secrets.Get(ctx, name) })
}

// RemoveCredential deletes a credential.
func (n *Node) RemoveCredential(ctx context.Context, name, by string) error {
	_, err := on(n, func(c *core) (struct{}, error) { return struct{}{}, c.secrets.Remove(as(ctx, by), name) })
	return err
}

// PutBudget creates or replaces a usage limit for calls through the credential proxy.
func (n *Node) PutBudget(ctx context.Context, in api.Budget) (api.Budget, error) {
	return on(n, func(c *core) (api.Budget, error) { return c.secrets.PutBudget(ctx, in) })
}

// Budgets lists the budgets with their current usage.
func (n *Node) Budgets(ctx context.Context) (api.BudgetList, error) {
	return on(n, func(c *core) (api.BudgetList, error) { return c.secrets.BudgetList(ctx) })
}

// RemoveBudget deletes a budget.
func (n *Node) RemoveBudget(ctx context.Context, name, by string) error {
	_, err := on(n, func(c *core) (struct{}, error) { return struct{}{}, c.secrets.RemoveBudget(as(ctx, by), name) })
	return err
}

// Costs returns the usage and cost of calls through the credential proxy.
func (n *Node) Costs(ctx context.Context, f api.CostFilter) (api.CostList, error) {
	return on(n, func(c *core) (api.CostList, error) { return c.secrets.Costs(ctx, f) })
}
