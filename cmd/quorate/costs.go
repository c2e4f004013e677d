package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/spreadsheet"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

type budgetCostsCmd struct {
	clusterView `embed:""`
	By          []string `env:"-" placeholder:"DIMENSION" help:"Group by any of day, fleet, credential, model, agent (or deployment), task and customer. Default: all except model and customer; with --csv, all except customer."`
	Agent       string   `env:"-" help:"Filter by agent or deployment."`
	Task        string   `env:"-" task:"" help:"Filter by task."`
	Children    bool     `env:"-" help:"With --task, include the task's descendants in its fleet."`
	Fleet       string   `env:"-" help:"Filter by fleet."`
	Customer    *string  `env:"-" help:"Filter by customer."`
	Credential  string   `env:"-" help:"Filter by credential."`
	Model       string   `env:"-" help:"Filter by model, as the origin reported it."`
	Days        int      `help:"Number of days to show, including today. Default: all recorded days."`
	From        string   `env:"-" placeholder:"YYYY-MM-DD" help:"First day to show, in UTC."`
	To          string   `env:"-" placeholder:"YYYY-MM-DD" help:"Last day to show, in UTC."`
	Top         int      `env:"-" placeholder:"N" help:"Show only the N most expensive rows, up to 1000."`
	Limit       int      `env:"-" placeholder:"N" help:"Show one page of N rows, up to 1000. Default: all pages."`
	Cursor      string   `env:"-" help:"Continue after an earlier page."`
	CSV         bool     `name:"csv" env:"-" help:"Print CSV for a spreadsheet, with exact amounts and without a total row."`
}

func (*budgetCostsCmd) Help() string {
	return `Pages start with the newest day. Within a page and a day, the most expensive row is first. Every page carries "total", the sum of all pages. New calls never move a row to another page, but they can make the total exceed rows that you have already read.

--by deployment combines the agents of each deployment, as they last registered, in the agent column. In a table, --by agent does the same; JSON and CSV keep the IDs.

--by customer has one row without a name for the calls that have no customer, so the rows add up to the total. It combines equal names in different fleets; --by fleet,customer keeps them apart.

GET /v1/costs takes the flags as parameters, with fleet_id, agent_id and task_id for those filters. Over HTTP, pass next_cursor as cursor, with the same parameters, until a response has none.

CSV follows RFC 4180, and its amounts are exact decimals with a point. A name that a spreadsheet would evaluate or convert, such as =1+1, 007, 1e5 or mar-1, or that starts with an apostrophe, gets one leading apostrophe. The file is UTF-8. If it has characters outside ASCII, it starts with a byte order mark, which Excel needs. In Python, open it as utf-8-sig.`
}

// costDimensions lists the columns that identify a row, in the order in which they are printed.
var costDimensions = []struct {
	name string
	of   func(*api.Cost) string
}{
	{"day", func(x *api.Cost) string { return x.Day }}, {"fleet", func(x *api.Cost) string { return x.FleetID }},
	{"customer", func(x *api.Cost) string { return x.Customer }},
	{"credential", func(x *api.Cost) string { return x.Credential }}, {"model", func(x *api.Cost) string { return x.Model }},
	{"agent", func(x *api.Cost) string { return x.AgentID }}, {"task", func(x *api.Cost) string { return x.TaskID }},
}

// Run shows the cost of proxied calls.
func (c *budgetCostsCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	for i := range c.By {
		c.By[i] = strings.ToLower(strings.TrimSpace(c.By[i]))
	}
	if c.CSV && len(c.By) == 0 {
		c.By = []string{"day", "fleet", "credential", "model", "agent", "task"}
	}
	v, err := c.readGrouped(ctx, cl)
	switch {
	case err != nil || c.JSON && !c.CSV: // QUORATE_JSON may be set for all commands
		return asJSON(con, v, err)
	case c.CSV:
		err = c.printCSV(con, &v)
	default:
		err = c.printTable(con, &v)
	}
	return cmp.Or(err, c.printNotes(con, &v))
}

// readGrouped is like read, but a table by agent combines each deployment. Programs rely on the agents' IDs.
func (c *budgetCostsCmd) readGrouped(ctx context.Context, cl *client.Client) (api.CostList, error) {
	by := strings.Join(c.By, ",")
	if !c.JSON && !c.CSV && slices.Contains(c.By, "agent") {
		v, err := c.read(ctx, cl, by+",deployment")
		if e, ok := errors.AsType[*api.Error](err); !ok || e.Code != "bad_parameter" { // an earlier release lacks the dimension
			return v, err
		}
	}
	return c.read(ctx, cl, by)
}

// read returns all pages as one, or the single page that the flags select.
func (c *budgetCostsCmd) read(ctx context.Context, cl *client.Client, by string) (api.CostList, error) {
	f := api.CostFilter{AgentID: c.Agent, TaskID: c.Task, FleetID: c.Fleet, Days: c.Days, Credential: c.Credential, Model: c.Model, Children: c.Children,
		From: c.From, To: c.To, By: by, Limit: c.Limit, Cursor: c.Cursor, Top: c.Top, Customer: c.Customer}
	var rows []api.Cost
	for {
		v, err := cl.Costs(ctx, f)
		if err != nil || c.Limit > 0 || v.NextCursor == "" && rows == nil {
			return v, err
		}
		if rows, f.Cursor = append(rows, v.Costs...), v.NextCursor; f.Cursor == "" {
			slices.SortStableFunc(rows, func(a, b api.Cost) int { return cmp.Or(cmp.Compare(b.Day, a.Day), cmp.Compare(b.Money, a.Money)) })
			v.Costs = rows
			return v, nil
		}
	}
}

// keyColumns returns the names of the dimensions in by, and x's values for them.
func keyColumns(by []string, x *api.Cost) (names, values []string) {
	for _, d := range costDimensions {
		if slices.Contains(by, d.name) || d.name == "agent" && slices.Contains(by, "deployment") {
			names, values = append(names, d.name), append(values, d.of(x))
		}
	}
	return names, values
}

func (c *budgetCostsCmd) printTable(con console, v *api.CostList) error {
	by := c.By
	if len(by) == 0 {
		by = []string{"day", "credential", "agent", "task"}
	}
	names, _ := keyColumns(by, &v.Total)
	names = append(names, "calls", "tokens-in", "tokens-out", "money")
	parts := v.Total.Estimated.Calls+v.Total.Unpriced.Calls > 0
	if parts {
		names = append(names, "estimated", "unpriced")
	}
	row := func(x *api.Cost) []string {
		dimensions, cells := keyColumns(by, x)
		for i, name := range dimensions {
			if x.Remainder && cells[i] == "" && slices.Contains([]string{"agent", "task", "customer"}, name) {
				cells[i] = "(remainder)"
			}
			cells[i] = dash(cells[i])
		}
		cells = append(cells, fmt.Sprint(x.Calls), fmt.Sprint(x.TokensIn), fmt.Sprint(x.TokensOut), moneyCell(exactMoneyOf(x)))
		if parts {
			cells = append(cells, moneyCell(x.Estimated.MoneyExact), moneyCell(x.Unpriced.MoneyExact))
		}
		return cells
	}
	rows := make([][]string, 0, len(v.Costs)+1)
	for i := range v.Costs {
		rows = append(rows, row(&v.Costs[i]))
	}
	total := row(&v.Total)
	total[0] = "total"
	return table(con.out, strings.ToUpper(strings.Join(names, " ")), append(rows, total))
}

// exactMoneyOf returns x's amount as a decimal. A node of an earlier release sends only the rounded one.
func exactMoneyOf(x *api.Cost) string {
	if x.MoneyExact == "" {
		return fmt.Sprintf("%.4f", x.Money)
	}
	return x.MoneyExact
}

// moneyCell pads an exact amount to at least four decimal places.
func moneyCell(exact string) string {
	if exact == "" {
		return "-"
	}
	whole, fraction, _ := strings.Cut(exact, ".")
	return whole + "." + fraction + strings.Repeat("0", max(4-len(fraction), 0))
}

func (c *budgetCostsCmd) printCSV(con console, v *api.CostList) error {
	names, _ := keyColumns(c.By, &v.Total)
	rows := [][]string{append(names, "calls", "tokens_in", "tokens_out", "money", "estimated_calls", "estimated_money", "unpriced_calls", "unpriced_money", "remainder")}
	for i := range v.Costs {
		x := &v.Costs[i]
		dimensions, cells := keyColumns(c.By, x)
		for j, name := range dimensions {
			if name != "day" {
				cells[j] = spreadsheet.Text(cells[j])
			}
		}
		rows = append(rows, append(cells, fmt.Sprint(x.Calls), fmt.Sprint(x.TokensIn), fmt.Sprint(x.TokensOut), exactMoneyOf(x), fmt.Sprint(x.Estimated.Calls),
			cmp.Or(x.Estimated.MoneyExact, "0"), fmt.Sprint(x.Unpriced.Calls), cmp.Or(x.Unpriced.MoneyExact, "0"), fmt.Sprint(x.Remainder)))
	}
	return spreadsheet.Write(con.out, rows)
}

// printNotes explains on standard error what the rows do not show.
func (c *budgetCostsCmd) printNotes(con console, v *api.CostList) (err error) {
	note := func(applies bool, format string, args ...any) {
		if applies {
			err = cmp.Or(err, say(con.err, format+"\n", args...))
		}
	}
	note(v.Total.Estimated.Calls > 0, "note: the usage of %d of %d calls is estimated, because the origin did not report it or the calls were repriced", v.Total.Estimated.Calls, v.Total.Calls)
	note(v.Total.Unpriced.Calls > 0, "note: %d of %d calls used a model without a price; --by model shows which", v.Total.Unpriced.Calls, v.Total.Calls)
	note(c.Task != "" && v.TasksSince != "", "note: days before %s are no longer stored by task, and are omitted", v.TasksSince)
	note(c.Agent != "" && v.AgentsSince != "", "note: days before %s are no longer stored by agent, and are omitted", v.AgentsSince)
	note(c.Customer != nil && v.CustomersSince != "", "note: days before %s are no longer stored by customer, and are omitted", v.CustomersSince)
	note(c.Customer != nil && c.Agent != "" && v.TasksSince != "", "note: days before %s are no longer stored by both customer and agent, and are omitted", v.TasksSince)
	note(v.NextCursor != "", "the total covers all pages; for the next page, add --cursor %s", v.NextCursor)
	return err
}
