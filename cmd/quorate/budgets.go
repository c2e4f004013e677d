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
	Set      budgetSetCmd      `cmd:"" help:"Create or replace a budget for proxied calls. Omitted settings are removed; usage is kept."`
	Override budgetOverrideCmd `cmd:"" help:"Replace one customer's amounts in a budget."`
	List     budgetListCmd     `cmd:"" help:"List budgets and their usage."`
	Costs    budgetCostsCmd    `cmd:"" help:"Show the cost of proxied calls by day, fleet, credential, model, agent or task."`
	Charges  budgetChargesCmd  `cmd:"" help:"List the calls that were charged an estimate, newest first."`
	Adjust   budgetAdjustCmd   `cmd:"" help:"Correct a charge in the costs and budgets, with an audit record."`
	Correct  budgetCorrectCmd  `cmd:"" help:"Correct the cost of one day's calls to a model, after a wrong price."`
	Remove   budgetRemoveCmd   `cmd:"" help:"Delete budgets."`
}

func (*budgetCmd) Help() string {
	return `A call waits if calls in flight have reserved the remainder of a limit, or occupy every --open slot. After a minute it gets 429 budget_busy, and its task is deferred. At each node, calls for higher-priority tasks go first. Nodes that wait take turns.

A spent limit per task returns 429 budget_spent with "retry: no". A rejection that lasts more than a minute has the header "x-should-retry: false". The OpenAI and Anthropic SDKs then raise an error instead of sleeping until the reset.

A node that cannot reach the control shard's leader returns 503, because a money or token limit may have been lowered. A node that has not reached it since starting rejects all calls.

Free endpoints, such as a list of models, and credentials that are not a model API work after the money or tokens are spent.

Each node holds a share of each limit, so that it can admit calls without asking the others. Beyond its calls in flight, it asks for at most a sixteenth of the unspent amount, and returns that when another node waits. A call reserves its input and its output limit from the share. When it ends, its usage replaces the reservation.

A task is deferred if its attempt fails after a budget or an upstream 429 rejected its call.

  - If the call has no task API key, and no X-Quorate-Agent or X-Quorate-Task header, the rejection applies to every running task that the token could have made the call for.
  - If such an attempt saves a step's error through the node that granted or renewed its lease, the error is discarded, the task is released, and the response is stale_lease. This does not apply to exactly_once tasks.`
}

type budgetSetCmd struct {
	apiFlags   `embed:""`
	Name       string  `arg:"" help:"Budget name."`
	Credential string  `help:"Apply only to calls that use this credential."`
	Fleet      string  `help:"Apply only to calls from this fleet. Default: the token's fleet."`
	Agent      string  `placeholder:"ID" help:"Apply only to agents whose ID matches; * is a wildcard."`
	Task       string  `env:"-" placeholder:"ID" task:"" help:"Apply only to calls for this task and 31 levels of descendants. If it is a child, its top-level task's budget applies too."`
	Each       bool    `help:"Give each deployment, or agent without one, its own budget, except for the limits per task."`
	Calls      uint64  `help:"Maximum calls per minute."`
	Tokens     uint64  `help:"Maximum model tokens per day (UTC), as reported in the responses."`
	Money      float64 `help:"Maximum spend per day, based on the credential's prices."`
	Open       uint64  `help:"Maximum concurrent calls. Additional calls wait."`

	TokensPerMonth uint64  `help:"Maximum model tokens per calendar month (UTC)."`
	MoneyPerMonth  float64 `help:"Maximum spend per calendar month (UTC)."`
	TokensPerTask  uint64  `help:"Maximum model tokens for each top-level task, or for --task, with all its descendants."`
	MoneyPerTask   float64 `help:"Maximum spend for each top-level task, or for --task, with all its descendants."`

	EachCustomer bool `help:"Give each customer of --fleet its own limits. Calls without a customer share one account."`
	FleetManaged bool `help:"Let the fleet's administrators change and delete the budget."`
}

func (*budgetSetCmd) Help() string {
	return `--credential, --fleet, --agent and --task select the calls; without them, the budget matches all. A call counts against every matching budget, in the minute, day and month in which it was admitted. A fleet's own budget therefore cannot raise a limit.

Daily and monthly limits count the recorded costs of the whole day or month. Limits per task, and budgets with --task or --each-customer, count from the moment they are set. "budget set" replaces all settings, and warns about each one that it removes. A new limit applies on every node when "budget set" returns. Calls in flight finish.

--each-customer requires --fleet, and excludes --each, --task and the limits per task. A customer has an account for each limit. Once a budget has 262,144 accounts, new customers get budget_busy. Use "budget override" for a customer with other amounts.

A call with neither a task nor a fleet is reported under the fleet default, but --fleet default limits it only with --each-customer. "quorate doctor" names such calls.

You can set a budget before its credential exists. "budget set" and "quorate doctor" warn until it does.

In the API and in apply, --calls is calls_per_minute, --open is calls_at_once, --money is money_per_day and --tokens is tokens_per_day. The other limits have their flags' names, as in money_per_month. Limits per task never reset.`
}

func (c *budgetSetCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	in := api.Budget{Name: c.Name, Credential: c.Credential, FleetID: c.Fleet, Agent: c.Agent, Each: c.Each, Calls: c.Calls, Tokens: c.Tokens, Money: c.Money, Open: c.Open, FleetManaged: c.FleetManaged, EachCustomer: c.EachCustomer,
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
	note(old.EachCustomer && !now.EachCustomer, "each-customer", "")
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
	Customer    *string `env:"-" placeholder:"ID" help:"Show one customer's limits, spending and remaining amounts."`
	NoCustomer  bool    `env:"-" help:"Show the account that the calls without a customer share."`
}

func (*budgetListCmd) Help() string {
	return `For a limit per agent, task or customer, "quorate budget list" shows the one that used most. --json shows the others too, up to 100 for tasks and customers, and three amounts for each limit.

  - spent is the sum of the recorded calls, as in "quorate budget costs".
  - reserved is the shares that running nodes hold for current and next calls.
  - unaccounted is the shares of failed nodes, which count as spent.

The audit log has a budget_spent record at 80 % and at 100 %. "quorate doctor" warns from 80 %; for a limit per task, it warns for an hour after the task's last call. Of customers, it counts the spent accounts.

"budget list" and "budget costs" show only the fleets that the token may access.`
}

func (c *budgetListCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	if c.Customer != nil || c.NoCustomer {
		return c.listCustomer(ctx, con, cl)
	}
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
		} else if b.EachCustomer {
			scope = " for each customer"
		}
		return []string{b.Name, dash(b.Credential), dash(b.FleetID), dash(b.Agent), strings.Join(limits, ", ") + scope, dash(budgetUsage(b.Use)), managedBy(b.FleetManaged)}
	})
}

// budgetUsage describes the usage of a budget's limits. Of a limit's agents, tasks or customers, it names the one that used most.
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
		s := strings.TrimSpace(fmt.Sprintf("%d%% of %s %s", u.Percent, strings.ReplaceAll(u.Limit, "_", " "), u.AgentID+u.TaskID+u.Customer))
		if u.NoCustomer {
			s += " without a customer"
		}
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

func (*budgetChargesCmd) Help() string {
	return `A charge has one of these states:

  - pending: The origin will report the usage: of a background response or interaction, an interrupted stream of those APIs, or a batch at OpenAI or Anthropic.
  - estimated: Only an administrator can correct it, as for other interrupted calls and Google's batches.
  - settled: The origin or an administrator has stated the cost.

To settle a pending charge, the credential must allow GET on the response, or on the batch and its results. Otherwise, or after 7 days, the estimate stays. To count the requests of an OpenAI batch, the proxy downloads its input file. Allow GET /v1/files/*/content; a file that it cannot read is estimated as one request.

"quorate doctor" warns if at least 10, and more than half, of a credential's charges today are estimates.

The charge depends on how the call ended:

  - The response reports its usage: That usage.
  - Google's search grounding: The usage and the list fee, marked as an estimate because of Google's free allowance.
  - The provider ran a tool whose fee is unknown: image generation, file search, code execution, Google's maps grounding, or a web search without a "search" price: The reported usage without that fee, marked as an estimate.
  - No usage, an unreadable response, a timeout, a cut connection, text after the last usage, or a caller that leaves: An estimate. If the caller leaves after the finish reason, the proxy first waits up to 2 s for the usage.
  - An error status, a redirect, an error event before any output, or a connection that is refused, or cut within 5 s and before a response: Nothing.
  - Listing models, counting tokens, or retrieving a stored response or batch: Nothing.
  - A background response or interaction: An estimate, at least the last settled usage of that credential and model, until its usage settles it.
  - Creating a batch: An estimate at batch prices, with each request at its output limit. The results settle it. The proxy turns Anthropic's results_url into a path, so that the SDKs download the results through it.

An estimate uses the reported counts, and otherwise one token per four bytes of the request and of the generated text. If the output did not arrive, it assumes the output limit, but at most 4,096 tokens, and at most 500 for each second of the call.

Unless the response states its cost, reported usage is charged but marked as an estimate if:

  - it has an unknown field that is not zero or empty, or its counts do not add up;
  - its service tier, audio tokens or generated images have no price, or it does not confirm the requested tier;
  - a surcharge may apply, as for Anthropic's inference_geo or a Bedrock guardrail.`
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

func (*budgetAdjustCmd) Help() string {
	return `"budget adjust" (PUT /v1/charges/{id}, Client.AdjustCharge) needs an administrator of the whole cluster. Later usage still settles a pending charge.

A correction changes the costs of the call's day, and its budgets unless they have reset. The audit record charge_adjust has both amounts, the caller and the reason.

The last 8,192 estimated calls can be corrected. For other calls, use "budget correct".`
}

func (c *budgetAdjustCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	return forEach(ctx, con, c.ID, "adjusted charge %s\n", func(ctx context.Context, id string) error {
		return cl.AdjustCharge(ctx, id, api.ChargeAdjustment{Money: c.Money, TokensIn: c.TokensIn, TokensOut: c.TokensOut, Reason: c.Reason})
	})
}

type budgetCorrectCmd struct {
	apiFlags   `embed:""`
	Credential string   `arg:"" help:"Credential name."`
	Model      string   `arg:"" help:"Model, including its dated versions."`
	Day        []string `env:"-" placeholder:"YYYY-MM-DD" help:"Day in UTC; repeatable. Default: today."`
	Money      *float64 `env:"-" help:"Total of each day's calls, as billed. Default: their tokens at the current price, without discounts or fees."`
	Reason     string   `required:"" help:"Reason for the audit log."`
}

func (*budgetCorrectCmd) Help() string {
	return `Store the right price first. The new cost is divided among fleets, agents and tasks by their tokens at that price. Costs do not record cache hits, so without --money the result is marked as an estimate.

A correction needs an administrator of the whole cluster. It changes the costs, and the budgets that have not reset since that day. Each audit record charge_adjust has both amounts for about a thousand rows. Repeat the command if it is interrupted.`
}

func (c *budgetCorrectCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	if len(c.Day) == 0 {
		c.Day = []string{time.Now().UTC().Format(time.DateOnly)}
	}
	for _, day := range c.Day {
		v, err := cl.CorrectCosts(ctx, api.CostCorrection{Credential: c.Credential, Model: c.Model, Day: day, Money: c.Money, Reason: c.Reason})
		if err != nil {
			return err
		}
		if err := say(con.out, "%s: corrected %s from %s to %s (calls: %d)\n", day, strings.Join(v.Models, ", "), v.Before, v.After, v.Calls); err != nil {
			return err
		}
	}
	return nil
}
