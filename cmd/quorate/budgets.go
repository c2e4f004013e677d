package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

type budgetCmd struct {
	Set     budgetSetCmd     `cmd:"" help:"Create or replace a budget for proxied calls. Omitted settings are removed; usage is kept."`
	List    budgetListCmd    `cmd:"" help:"List budgets and their usage."`
	Costs   budgetCostsCmd   `cmd:"" help:"Show the cost of proxied calls by day, fleet, credential, model, agent or task."`
	Charges budgetChargesCmd `cmd:"" help:"List the calls that were charged an estimate, newest first."`
	Adjust  budgetAdjustCmd  `cmd:"" help:"Correct a charge in the costs and budgets, with an audit record."`
	Remove  budgetRemoveCmd  `cmd:"" help:"Delete budgets."`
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
	before, listErr := cl.Budgets(ctx)
	v, err := cl.PutBudget(ctx, in)
	if err != nil {
		return err
	}
	if listErr != nil {
		err = say(con.err, "warning: cannot tell which earlier settings were removed: %v\n", listErr)
	} else if removed := removedSettings(before.Budgets, &v); removed != "" {
		err = say(con.err, "warning: removed from budget %s: %s; budget set replaces all settings, so repeat those that you want to keep\n", c.Name, removed)
	}
	if err != nil {
		return err
	}
	if v.Warning != "" {
		return errors.Join(say(con.out, "stored budget %s\n", c.Name), say(con.err, "warning: %s\n", v.Warning))
	}
	return say(con.out, "budget %s is now in effect\n", c.Name)
}

// removedSettings returns, as flags, the settings that a budget had in an earlier list and no longer has.
func removedSettings(before []api.Budget, now *api.Budget) string {
	i := slices.IndexFunc(before, func(b api.Budget) bool { return b.Name == now.Name })
	if i < 0 {
		return ""
	}
	var removed []string
	old := &before[i]
	note := func(gone bool, flag string, value any) {
		if gone {
			removed = append(removed, strings.TrimSpace(fmt.Sprintf("--%s %v", flag, value)))
		}
	}
	note(old.Credential != "" && now.Credential == "", "credential", old.Credential)
	note(old.FleetID != "" && now.FleetID == "", "fleet", old.FleetID)
	note(old.Agent != "" && now.Agent == "", "agent", old.Agent)
	note(old.TaskID != "" && now.TaskID == "", "task", old.TaskID)
	note(old.Each && !now.Each, "each", "")
	note(old.Calls > 0 && now.Calls == 0, "calls", old.Calls)
	note(old.Tokens > 0 && now.Tokens == 0, "tokens", old.Tokens)
	note(old.Money > 0 && now.Money == 0, "money", budgetAmount(old.Money))
	note(old.Open > 0 && now.Open == 0, "open", old.Open)
	note(old.MonthTokens > 0 && now.MonthTokens == 0, "tokens-per-month", old.MonthTokens)
	note(old.MonthMoney > 0 && now.MonthMoney == 0, "money-per-month", budgetAmount(old.MonthMoney))
	note(old.TaskTokens > 0 && now.TaskTokens == 0, "tokens-per-task", old.TaskTokens)
	note(old.TaskMoney > 0 && now.TaskMoney == 0, "money-per-task", budgetAmount(old.TaskMoney))
	note(old.FleetManaged && !now.FleetManaged, "fleet-managed", "")
	return strings.Join(removed, " ")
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
				limits = append(limits, budgetAmount(l.of)+" "+l.what)
			}
		}
		scope := ""
		if b.TaskID != "" {
			scope = " for task " + b.TaskID
		}
		return []string{b.Name, dash(b.Credential), dash(b.FleetID), dash(b.Agent), strings.Join(limits, ", ") + scope, dash(budgetUsage(b.Use)), managedBy(b.FleetManaged)}
	})
}

// budgetUsage describes the usage of a budget's limits. Of a limit's agents or tasks, it names the one that used most.
func budgetUsage(list []api.BudgetUse) string {
	var top []api.BudgetUse
	others := map[string]int{}
	for _, u := range list {
		i := slices.IndexFunc(top, func(x api.BudgetUse) bool { return x.Limit == u.Limit })
		if i < 0 {
			top = append(top, u)
		} else if others[u.Limit]++; cmp.Or(cmp.Compare(u.Percent, top[i].Percent), cmp.Compare(u.Spent, top[i].Spent)) > 0 {
			top[i] = u
		}
	}
	var used []string
	for _, u := range top {
		s := strings.TrimSpace(fmt.Sprintf("%d%% of %s %s", u.Percent, strings.ReplaceAll(u.Limit, "_", " "), u.AgentID+u.TaskID))
		if u.Unaccounted > 0 {
			s += fmt.Sprintf(" (%s spent and %s unaccounted)", budgetAmount(u.Spent), budgetAmount(u.Unaccounted))
		} else if u.Spent > 0 {
			s += fmt.Sprintf(" (%s spent)", budgetAmount(u.Spent))
		}
		if n := others[u.Limit]; n > 0 {
			s += fmt.Sprintf(" +%d with --json", n)
		}
		used = append(used, s)
	}
	return strings.Join(used, ", ")
}

// budgetAmount formats an amount without an exponent.
func budgetAmount(x float64) string { return strconv.FormatFloat(x, 'f', -1, 64) }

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

type budgetChargesCmd struct {
	clusterView `embed:""`
}

func (c *budgetChargesCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	v, err := cl.Charges(ctx)
	if err != nil || c.JSON {
		return asJSON(con, v, err)
	}
	return printList(con.out, "ID STATE TIME CREDENTIAL MODEL AGENT TASK IN OUT MONEY", v.Charges, func(x api.Charge) []string {
		return []string{x.ID, x.State, x.At.Format(time.RFC3339), x.Credential, dash(x.Model), dash(x.AgentID), dash(x.TaskID),
			fmt.Sprint(x.TokensIn), fmt.Sprint(x.TokensOut), budgetAmount(x.Money)}
	})
}

type budgetAdjustCmd struct {
	apiFlags  `embed:""`
	ID        []string `arg:"" help:"Charge IDs, from quorate budget charges."`
	Money     *float64 `env:"-" help:"Correct cost of each call. Default: unchanged."`
	TokensIn  *uint64  `env:"-" help:"Correct input tokens. Default: unchanged."`
	TokensOut *uint64  `env:"-" help:"Correct output tokens. Default: unchanged."`
	Reason    string   `required:"" help:"Reason for the audit log."`
}

func (c *budgetAdjustCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	return forEach(ctx, con, c.ID, "adjusted charge %s\n", func(ctx context.Context, id string) error {
		return cl.AdjustCharge(ctx, id, api.ChargeAdjustment{Money: c.Money, TokensIn: c.TokensIn, TokensOut: c.TokensOut, Reason: c.Reason})
	})
}
