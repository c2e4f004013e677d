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
	Costs  budgetCostsCmd  `cmd:"" help:"Show the cost of proxied calls by day, agent and task."`
	Remove budgetRemoveCmd `cmd:"" help:"Delete budgets."`
}

type budgetSetCmd struct {
	apiFlags   `embed:""`
	Name       string  `arg:"" help:"Budget name."`
	Credential string  `help:"Apply only to calls that use this credential."`
	Fleet      string  `help:"Apply only to calls from this fleet. Default: the token's fleet."`
	Agent      string  `placeholder:"ID" help:"Apply only to agents whose ID matches; * is a wildcard."`
	Each       bool    `help:"Give each agent its own budget instead of a shared one."`
	Calls      uint64  `help:"Maximum calls per minute."`
	Tokens     uint64  `help:"Maximum model tokens per day (UTC), as reported in the responses."`
	Money      float64 `help:"Maximum spend per day, based on the credential's prices."`
	Open       uint64  `help:"Maximum concurrent calls. Additional calls wait."`

	FleetManaged bool `help:"Let the fleet's administrators change and delete the budget."`
}

func (c *budgetSetCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	in := api.Budget{Name: c.Name, Credential: c.Credential, FleetID: c.Fleet, Agent: c.Agent, Each: c.Each, Calls: c.Calls, Tokens: c.Tokens, Money: c.Money, Open: c.Open, FleetManaged: c.FleetManaged}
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
	return printList(con.out, "NAME CREDENTIAL FLEET AGENT LIMITS USED MANAGED-BY", v.Budgets, func(b api.Budget) []string {
		var limits, used []string
		for _, l := range []struct {
			of   float64
			what string
		}{{float64(b.Calls), "calls/min"}, {float64(b.Tokens), "tokens/day"}, {b.Money, "money/day"}, {float64(b.Open), "concurrent"}} {
			if l.of > 0 {
				limits = append(limits, fmt.Sprintf("%.10g %s", l.of, l.what))
			}
		}
		for _, u := range b.Use {
			used = append(used, strings.TrimSpace(fmt.Sprintf("%d%% of %s %s", u.Percent, strings.ReplaceAll(u.Limit, "_", " "), u.AgentID)))
		}
		return []string{b.Name, dash(b.Credential), dash(b.FleetID), dash(b.Agent), strings.Join(limits, ", "), dash(strings.Join(used, ", ")), managedBy(b.FleetManaged)}
	})
}

// managedBy names the administrators who may change a credential, budget or webhook.
func managedBy(fleetManaged bool) string {
	if fleetManaged {
		return "fleet"
	}
	return "cluster"
}

type budgetCostsCmd struct {
	clusterView `embed:""`
	Agent       string `env:"-" help:"Filter by agent."`
	Task        string `env:"-" help:"Filter by task."`
	Fleet       string `env:"-" help:"Filter by fleet."`
	Days        int    `help:"Number of days to show, including today. Default: all recorded days."`
}

// Run shows the cost of proxied calls.
func (c *budgetCostsCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	v, err := cl.Costs(ctx, api.CostFilter{AgentID: c.Agent, TaskID: c.Task, FleetID: c.Fleet, Days: c.Days})
	if err != nil || c.JSON {
		return asJSON(con, v, err)
	}
	var rows [][]string
	add := func(day, credential string, x *api.Cost) {
		rows = append(rows, []string{day, dash(credential), dash(x.AgentID), dash(x.TaskID), fmt.Sprint(x.Calls), fmt.Sprint(x.TokensIn), fmt.Sprint(x.TokensOut), fmt.Sprintf("%.4f", x.Money)})
	}
	for i := range v.Costs {
		add(v.Costs[i].Day, v.Costs[i].Credential, &v.Costs[i])
	}
	add("total", "", &v.Total)
	return table(con.out, "DAY CREDENTIAL AGENT TASK CALLS TOKENS-IN TOKENS-OUT MONEY", rows)
}

type budgetRemoveCmd struct {
	apiFlags `embed:""`
	Name     []string `arg:"" help:"Budget names."`
}

func (c *budgetRemoveCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	return forEach(ctx, con, c.Name, "removed %s\n", cl.RemoveBudget)
}
