package credential

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

const (
	daySeconds     = 24 * 3600
	costDimensions = "day, fleet, credential, model, agent, deployment, task, customer"
)

var dimensionNamed = map[string]control.CostDimensions{"day": control.CostByDay, "fleet": control.CostByFleet, "credential": control.CostByCredential,
	"model": control.CostByModel, "agent": control.CostByAgent, "deployment": control.CostByAgent, "task": control.CostByTask,
	"customer": control.CostByCustomer}

// Costs returns one page of the costs of proxied calls. It reads the local replica, because a leader of an
// earlier release would ignore the newer filters.
func (n *Credentials) Costs(ctx context.Context, f api.CostFilter) (api.CostList, error) {
	caller := api.CallerOf(ctx)
	q := costRequest{f, caller.Hidden(), caller.Fleet, !fleet.SeesPurged(&caller)}
	if !n.HasControlReplica() {
		if f != (api.CostFilter{AgentID: f.AgentID, TaskID: f.TaskID, FleetID: f.FleetID, Days: f.Days}) {
			return api.CostList{}, problem.NotThereYet.Errorf("this node has no replica of the control shard yet")
		}
		return route.QueryLeader(ctx, n.Router, spec.ControlShard, route.MethodCosts, q, n.costsHere)
	}
	if !api.IsStale(ctx) {
		if err := n.AwaitControl(ctx); err != nil {
			return api.CostList{}, err
		}
	}
	return n.readCosts(ctx, &q)
}

type costRequest struct {
	api.CostFilter
	Hidden []string `json:"hidden,omitempty"` // fleets to omit
	Reader string   `json:"reader,omitempty"` // the fleet of the caller's token, if any

	OmitPurged bool `json:"omit_purged,omitempty"`
}

// deploymentOf returns an agent's deployment, or its ID if it has none that the caller may see.
func (n *Credentials) deploymentOf(agent string, f *costRequest) (name string) {
	n.Control.View(func(c *control.Control) { name = c.Payer(agent) })
	owner, _, _ := strings.Cut(strings.TrimPrefix(name, "*"), "/")
	if f.Reader != "" && f.Reader != owner || slices.Contains(f.Hidden, owner) {
		return agent
	}
	return name
}

func (n *Credentials) costsHere(ctx context.Context, f costRequest) (api.CostList, error) {
	if err := n.Barrier(ctx, spec.ControlShard); err != nil {
		return api.CostList{}, err
	}
	return n.readCosts(ctx, &f)
}

func (n *Credentials) readCosts(ctx context.Context, f *costRequest) (api.CostList, error) {
	q, err := f.query(uint32(n.LedgerMillis() / 1000 / daySeconds))
	if err != nil {
		return api.CostList{}, err
	}
	q.DeploymentOf = func(agent string) string { return n.deploymentOf(agent, f) }
	after, err := f.position(q.By)
	if err != nil {
		return api.CostList{}, err
	}
	if q.Customer != "" || q.By&control.CostByCustomer != 0 {
		if err := n.RequireFormat(ctx, ledger.Format9, "costs by customer"); err != nil {
			return api.CostList{}, err
		}
	}
	for {
		var view *control.CostView
		var since, sinceNow firstCostDays
		n.Control.View(func(c *control.Control) {
			view = c.Costs()
			since = firstCostDaysOf(c)
		})
		out, err := f.page(view, q, after)
		if err != nil {
			return out, problem.Internal(err)
		}
		n.Control.View(func(c *control.Control) { sinceNow = firstCostDaysOf(c) })
		if since == sinceNow { // otherwise a day has expired, and its rows may have been deleted during the read
			out.AgentsSince = dayText(since.agents, since.agents > q.FromDay)
			out.TasksSince = dayText(since.tasks, since.tasks > q.FromDay)
			out.CustomersSince = dayText(since.customers, since.customers > q.FromDay)
			return out, nil
		}
	}
}

// firstCostDays has the first day of each breakdown, or 0 if none of its days has expired.
type firstCostDays struct{ agents, tasks, customers uint32 }

func firstCostDaysOf(c *control.Control) firstCostDays {
	agents, tasks := c.CostDetailSince()
	return firstCostDays{agents, tasks, c.CostCustomersSince()}
}

// query validates the filters.
func (f *costRequest) query(today uint32) (q control.CostQuery, err error) {
	q = control.CostQuery{Fleet: f.FleetID, Credential: f.Credential, Model: f.Model, Agent: f.AgentID, Descendants: f.Children, Hidden: f.Hidden, OmitPurged: f.OmitPurged,
		DefaultFleet: api.DefaultFleet, RawFleet: f.By == ""} // the default list has always omitted a missing fleet
	for name := range strings.SplitSeq(cmp.Or(f.By, api.DefaultCostDimensions), ",") {
		d := dimensionNamed[strings.TrimSpace(name)]
		q.ByDeployment = q.ByDeployment || strings.TrimSpace(name) == "deployment"
		if q.By |= d; d == 0 {
			return q, problem.BadParameter.Errorf("by %.40q is not a dimension of costs", name).WithHint("list any of %s, separated by commas", costDimensions)
		}
	}
	switch {
	case f.Days < 0:
		return q, problem.BadParameter.Errorf("days %d is negative", f.Days).WithHint("omit it for all days")
	case f.Days > 0 && f.From+f.To != "":
		return q, problem.BadParameter.Errorf("days cannot be combined with from or to").WithHint("give either a number of days or a date range")
	case f.Children && f.TaskID == "":
		return q, problem.BadParameter.Errorf("children requires task_id").WithHint("name the parent task")
	case f.Days > 0:
		q.FromDay = uint32(max(int64(today)+1-int64(f.Days), 0))
	}
	if f.Customer != nil {
		if e := spec.CheckCustomer("customer", *f.Customer); e != nil {
			return q, problem.BadParameter.Errorf("%s", e.Detail).WithHint("pass one customer's ID, or omit the filter to select all calls")
		}
		q.Customer = *f.Customer
	}
	if f.TaskID != "" {
		if q.Task, err = ledger.ParseTaskID(f.TaskID); err != nil || q.Task.IsZero() {
			return q, problem.BadParameter.Errorf("task_id %.40q is not a task ID", f.TaskID).WithHint("quorate task list shows the IDs")
		}
	}
	if f.From != "" {
		q.FromDay, err = parseDay("from", f.From)
	}
	if f.To != "" && err == nil {
		q.BeforeDay, err = parseDay("to", f.To)
		if q.BeforeDay++; err == nil && q.BeforeDay <= q.FromDay {
			err = problem.BadParameter.Errorf("to %s is before from %s", f.To, f.From).WithHint("swap them")
		}
	}
	return q, err
}

func parseDay(name, s string) (uint32, error) {
	t, err := time.Parse(time.DateOnly, s)
	if err != nil {
		return 0, problem.BadParameter.Errorf("%s %.40q is not a date", name, s).WithHint("write it as YYYY-MM-DD; days are in UTC")
	}
	return uint32(max(t.Unix(), 0) / daySeconds), nil
}

func dayText(day uint32, shown bool) string {
	if !shown {
		return ""
	}
	return time.Unix(int64(day)*daySeconds, 0).UTC().Format(time.DateOnly)
}

// costCursor is the last group of a page. It holds only values that the page has shown, so it needs no signature.
type costCursor struct {
	By    control.CostDimensions
	Day   uint32
	Task  ledger.TaskID
	Names [4][]byte // bytes, because JSON would alter invalid UTF-8
	Rest  bool

	Customer []byte `json:",omitempty"`
}

func cursorAt(by control.CostDimensions, k *control.CostKey) string {
	b, _ := json.Marshal(costCursor{by, k.Day, k.Task, [4][]byte{[]byte(k.Fleet), []byte(k.Credential), []byte(k.Model), []byte(k.Agent)}, k.Remainder,
		[]byte(k.Customer)}) // plain fields
	return base64.RawURLEncoding.EncodeToString(b)
}

// position validates the paging parameters, and returns the group after which the page starts, or nil.
func (f *costRequest) position(by control.CostDimensions) (*control.CostKey, error) {
	switch {
	case min(f.Limit, f.Top) < 0 || max(f.Limit, f.Top) > api.MaxPage:
		return nil, problem.BadParameter.Errorf("limit and top must be between 1 and %d", api.MaxPage).WithHint("follow next_cursor to read more rows")
	case f.Top > 0 && (f.Limit > 0 || f.Cursor != ""):
		return nil, problem.BadParameter.Errorf("top cannot be combined with limit or cursor").WithHint("top returns a single page")
	case f.Cursor == "":
		return nil, nil
	}
	var c costCursor
	if b, err := base64.RawURLEncoding.DecodeString(f.Cursor); err != nil || json.Unmarshal(b, &c) != nil || c.By != by {
		return nil, problem.BadParameter.Errorf("cursor is not from this list of costs").WithHint("pass next_cursor unchanged, with the same filters and the same value of by")
	}
	return &control.CostKey{Day: c.Day, Task: c.Task, Fleet: string(c.Names[0]), Credential: string(c.Names[1]), Model: string(c.Names[2]), Agent: string(c.Names[3]), Remainder: c.Rest,
		Customer: string(c.Customer)}, nil
}

func (f *costRequest) page(view *control.CostView, q control.CostQuery, after *control.CostKey) (out api.CostList, err error) {
	var rows []control.CostRow
	if f.Top > 0 {
		rows, err = view.Top(q, f.Top)
	} else {
		var more bool
		if rows, more, err = view.Page(q, after, cmp.Or(f.Limit, api.MaxPage)); more {
			out.NextCursor = cursorAt(q.By, &rows[len(rows)-1].CostKey)
		}
		slices.SortStableFunc(rows, func(a, b control.CostRow) int {
			return cmp.Or(cmp.Compare(b.Day, a.Day), cmp.Compare(b.Nano, a.Nano), cmp.Compare(b.In+b.Out, a.In+a.Out))
		})
	}
	if err != nil {
		return out, err
	}
	out.Costs = make([]api.Cost, len(rows))
	for i := range rows {
		r, x := &rows[i], costToAPI(&rows[i].CostUsage)
		x.Day, x.FleetID, x.Credential, x.Model, x.AgentID, x.Remainder = dayText(r.Day, q.By&control.CostByDay != 0), r.Fleet, r.Credential, r.Model, r.Agent, r.Remainder
		x.Customer = r.Customer
		if !r.Task.IsZero() {
			x.TaskID = r.Task.String()
		}
		out.Costs[i] = x
	}
	total, err := view.Total(q)
	out.Total = costToAPI(&total)
	return out, err
}

func costToAPI(u *control.CostUsage) api.Cost {
	part := func(calls, amount uint64) api.CostPart {
		if calls == 0 {
			return api.CostPart{}
		}
		return api.CostPart{Calls: calls, Money: float64(amount) / nano, MoneyExact: exactMoney(amount)}
	}
	return api.Cost{Calls: u.Calls, TokensIn: u.In, TokensOut: u.Out, Money: float64(u.Nano) / nano, MoneyExact: exactMoney(u.Nano),
		Estimated: part(u.EstimatedCalls, u.EstimatedNano), Unpriced: part(u.UnpricedCalls, u.UnpricedNano)}
}

// exactMoney formats an amount as a decimal without trailing zeros.
func exactMoney(amount uint64) string {
	return strings.TrimSuffix(strings.TrimRight(fmt.Sprintf("%d.%09d", amount/nano, amount%nano), "0"), ".")
}
