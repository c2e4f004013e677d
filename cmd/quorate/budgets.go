package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

type budgetCmd struct {
	Set    budgetSetCmd    `cmd:"" help:"Create or update a budget for proxied calls. An update keeps the usage so far."`
	List   budgetListCmd   `cmd:"" help:"List budgets and their usage."`
	Costs  budgetCostsCmd  `cmd:"" help:"Show the cost of proxied calls by day, fleet, credential, model, agent or task."`
	Remove budgetRemoveCmd `cmd:"" help:"Delete budgets."`
}

type budgetSetCmd struct {
	apiFlags   `embed:""`
	Name       string  `arg:"" help:"Budget name."`
	Credential string  `help:"Apply only to calls that use this credential."`
	Fleet      string  `help:"Apply only to calls from this fleet. Default: the token's fleet."`
	Agent      string  `placeholder:"ID" help:"Apply only to agents whose ID matches; * is a wildcard."`
	Task       string  `env:"-" placeholder:"ID" help:"Apply only to calls for this task and its descendants."`
	Each       bool    `help:"Give each agent its own budget instead of a shared one."`
	Calls      uint64  `help:"Maximum calls per minute."`
	Tokens     uint64  `help:"Maximum model tokens per day (UTC), as reported in the responses."`
	Money      float64 `help:"Maximum spend per day, based on the credential's prices."`
	Open       uint64  `help:"Maximum concurrent calls. Additional calls wait."`

	TokensPerMonth uint64  `help:"Maximum model tokens per calendar month (UTC)."`
	MoneyPerMonth  float64 `help:"Maximum spend per calendar month (UTC)."`
	TokensPerTask  uint64  `help:"Maximum model tokens for each top-level task, or for --task, with all its descendants."`
	MoneyPerTask   float64 `help:"Maximum spend for each top-level task, or for --task, with all its descendants."`

	FleetManaged bool `help:"Let the fleet's administrators change and delete the budget."`
}

func (c *budgetSetCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	in := api.Budget{Name: c.Name, Credential: c.Credential, FleetID: c.Fleet, Agent: c.Agent, Each: c.Each, Calls: c.Calls, Tokens: c.Tokens, Money: c.Money, Open: c.Open, FleetManaged: c.FleetManaged,
		TaskID: c.Task, MonthTokens: c.TokensPerMonth, MonthMoney: c.MoneyPerMonth, TaskTokens: c.TokensPerTask, TaskMoney: c.MoneyPerTask}
	v, err := cl.PutBudget(ctx, in)
	if err != nil {
		return err
	}
	if v.Warning != "" {
		return errors.Join(say(con.out, "stored budget %s\n", c.Name), say(con.err, "warning: %s\n", v.Warning))
	}
	return say(con.out, "budget %s is now in effect\n", c.Name)
}

type budgetListCmd struct {
	clusterView `embed:""`
}

func (c *budgetListCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	v, err := cl.Budgets(ctx)
	if err != nil || c.JSON {
		return asJSON(con, v, err)
	}
	for _, b := range v.Budgets {
		if b.Warning != "" {
			if err := say(con.err, "warning: budget %s: %s\n", b.Name, b.Warning); err != nil {
				return err
			}
		}
	}
	return printList(con.out, "NAME CREDENTIAL FLEET AGENT LIMITS USED MANAGED-BY", v.Budgets, func(b api.Budget) []string {
		var limits []string
		for _, l := range []struct {
			of   float64
			what string
		}{{float64(b.Calls), "calls/min"}, {float64(b.Tokens), "tokens/day"}, {b.Money, "money/day"}, {float64(b.Open), "concurrent"},
			{float64(b.MonthTokens), "tokens/month"}, {b.MonthMoney, "money/month"}, {float64(b.TaskTokens), "tokens/task"}, {b.TaskMoney, "money/task"}} {
			if l.of > 0 {
				limits = append(limits, fmt.Sprintf("%.10g %s", l.of, l.what))
			}
		}
		scope := ""
		if b.TaskID != "" {
			scope = " for task " + b.TaskID
		}
		return []string{b.Name, dash(b.Credential), dash(b.FleetID), dash(b.Agent), strings.Join(limits, ", ") + scope, dash(budgetUsage(b.Use)), managedBy(b.FleetManaged)}
	})
}

// budgetUsage describes the usage of a budget's limits. Of the tasks, it names only the few that spent most.
func budgetUsage(list []api.BudgetUse) string {
	const maxTasks = 3
	var used []string
	tasks := 0
	for _, u := range list {
		if u.TaskID != "" {
			if tasks++; tasks > maxTasks {
				used = append(used, "more tasks with --json")
				break
			}
		}
		s := strings.TrimSpace(fmt.Sprintf("%d%% of %s %s", u.Percent, strings.ReplaceAll(u.Limit, "_", " "), u.AgentID+u.TaskID))
		if u.Unaccounted > 0 {
			s += fmt.Sprintf(" (%.10g spent and %.10g unaccounted)", u.Spent, u.Unaccounted)
		} else if u.Spent > 0 {
			s += fmt.Sprintf(" (%.10g spent)", u.Spent)
		}
		used = append(used, s)
	}
	return strings.Join(used, ", ")
}

// managedBy names the administrators who may change a credential, budget or webhook.
func managedBy(fleetManaged bool) string {
	if fleetManaged {
		return "fleet"
	}
	return "cluster"
}

type budgetRemoveCmd struct {
	apiFlags `embed:""`
	Name     []string `arg:"" help:"Budget names."`
}

func (c *budgetRemoveCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	return forEach(ctx, con, c.Name, "removed %s\n", cl.RemoveBudget)
}
