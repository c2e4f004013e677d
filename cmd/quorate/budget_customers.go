package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

type budgetOverrideCmd struct {
	apiFlags   `embed:""`
	Name       string  `arg:"" help:"Budget name."`
	Customer   *string `arg:"" optional:"" help:"Customer ID."`
	NoCustomer bool    `env:"-" help:"Override the account that the calls without a customer share."`
	Remove     bool    `env:"-" help:"Delete the override, so that the customer follows the budget."`

	Calls          *uint64  `env:"-" help:"Maximum calls per minute."`
	Tokens         *uint64  `env:"-" help:"Maximum model tokens per day (UTC)."`
	Money          *float64 `env:"-" help:"Maximum spend per day (UTC)."`
	Open           *uint64  `env:"-" help:"Maximum concurrent calls."`
	TokensPerMonth *uint64  `env:"-" help:"Maximum model tokens per calendar month (UTC)."`
	MoneyPerMonth  *float64 `env:"-" help:"Maximum spend per calendar month (UTC)."`
}

func (*budgetOverrideCmd) Help() string {
	return `The budget must have --each-customer. Omitted amounts follow the budget, also those that an earlier override stated. An amount of 0 refuses every call, including those that cost nothing. A limit that the budget does not have counts from the override.

An override keeps the customer's usage, and wakes the customer's deferred tasks if it leaves room. It survives "budget set" and "apply", and is deleted with its budget. Whoever may change the budget may set or remove it.

A budget holds 131,072 overrides. While it has any, its fleet cannot change.`
}

func (c *budgetOverrideCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	in := api.BudgetOverride{Calls: c.Calls, Tokens: c.Tokens, Money: c.Money, Open: c.Open, MonthTokens: c.TokensPerMonth, MonthMoney: c.MoneyPerMonth}
	switch {
	case c.NoCustomer == (c.Customer != nil):
		return errors.New("give either a customer ID or --no-customer")
	case c.Customer != nil && *c.Customer == "":
		return errEmptyBudgetCustomer
	case c.Remove == (in != api.BudgetOverride{}):
		return errors.New("give either an amount, such as --money-per-month, or --remove")
	}
	var err error
	switch {
	case c.Remove && c.NoCustomer:
		err = cl.RemoveNoCustomerOverride(ctx, c.Name)
	case c.Remove:
		err = cl.RemoveBudgetOverride(ctx, c.Name, *c.Customer)
	case c.NoCustomer:
		_, err = cl.PutNoCustomerOverride(ctx, c.Name, in)
	default:
		_, err = cl.PutBudgetOverride(ctx, c.Name, *c.Customer, in)
	}
	if err != nil {
		return err
	}
	subject := "the calls without a customer"
	if c.Customer != nil {
		subject = "customer " + *c.Customer
	}
	if c.Remove {
		return say(con.out, "budget %s has no override for %s\n", c.Name, subject)
	}
	return say(con.out, "the override of budget %s for %s is now in effect\n", c.Name, subject)
}

var errEmptyBudgetCustomer = errors.New("the customer ID is empty; give an ID, or use --no-customer for the calls without one")

// listCustomer prints one customer's limits in every budget that applies to each customer.
func (c *budgetListCmd) listCustomer(ctx context.Context, con console, cl *client.Client) error {
	switch {
	case c.Customer != nil && c.NoCustomer:
		return errors.New("give either --customer or --no-customer")
	case c.Customer != nil && *c.Customer == "":
		return errEmptyBudgetCustomer
	}
	all, err := cl.Budgets(ctx)
	if err != nil {
		return err
	}
	found := []api.CustomerBudget{}
	for _, b := range all.Budgets {
		var v api.CustomerBudget
		switch {
		case !b.EachCustomer:
			continue
		case c.NoCustomer:
			v, err = cl.NoCustomerBudget(ctx, b.Name)
		default:
			v, err = cl.CustomerBudget(ctx, b.Name, *c.Customer)
		}
		if err != nil {
			return err
		}
		found = append(found, v)
	}
	if c.JSON {
		return asJSON(con, map[string]any{"budgets": found}, nil)
	}
	var rows [][]string
	for _, b := range found {
		for _, l := range b.Limits {
			rows = append(rows, customerLimitRow(&b, l))
		}
	}
	return printList(con.out, "NAME FLEET LIMIT AMOUNT SPENT REMAINING RESETS", rows, func(row []string) []string { return row })
}

func customerLimitRow(b *api.CustomerBudget, l api.CustomerLimit) []string {
	amount, spent, resets := budgetAmount(l.Amount), budgetAmount(l.Spent), "-"
	if l.Overridden {
		amount += " (override)"
	}
	if l.Unaccounted > 0 {
		spent += fmt.Sprintf(" (and %s unaccounted)", budgetAmount(l.Unaccounted))
	}
	if !l.Until.IsZero() {
		resets = l.Until.Format(time.RFC3339)
	}
	return []string{b.Budget, b.FleetID, l.Limit, amount, spent, budgetAmount(l.Remaining), resets}
}
