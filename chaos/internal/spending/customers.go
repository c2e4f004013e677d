package spending

import (
	"fmt"
	"maps"
	"net/http"

	"github.com/quorate/quorate/chaos/internal/caller"
	"github.com/quorate/quorate/chaos/wire"
	"github.com/quorate/quorate/node/api"
)

// customerLimit is below the needs of any single task, so that every account meets its limit.
const customerLimit = 2 * callTokens

// customerNames recur in all rounds, so that budgets must keep their accounts apart. The empty name is no customer.
var customerNames = []string{"cus_a", "cus_b", ""}

// addCustomers draws the customer of each task's root. A monthly budget usually becomes one for each customer.
func (r *round) addCustomers() {
	l := r.load
	r.customers = map[string]string{}
	for i := range ordinaryTasks + effectTasks {
		r.customers[r.spec(i).IdempotencyKey] = customerNames[l.Draw(len(customerNames))]
	}
	if !r.perTask() && !l.OneIn(4) {
		r.limit = customerLimit
		r.budget.MonthMoney = customerLimit * tokenMoney
		r.budget.FleetID = api.DefaultFleet
		r.budget.EachCustomer = true
	}
}

// belowRoot submits a task's root, if the round has roots, and returns the task as that root's child or creation.
func (r *round) belowRoot(spec api.TaskSpec) api.TaskSpec {
	if r.customers == nil {
		return spec
	}
	l := r.load
	root := l.Submit(r.ctx, api.TaskSpec{Action: planAction, Target: target, IdempotencyKey: spec.IdempotencyKey + "-root",
		Customer: r.customers[spec.IdempotencyKey], LeaseSeconds: spec.LeaseSeconds, RetryPolicy: spec.RetryPolicy})
	if l.OneIn(2) {
		spec.ParentTaskID = root
	} else {
		spec.CreatorTaskID = root
	}
	return spec
}

// customerCosts has a round's costs from the task rows, and from the customer rows.
type customerCosts struct{ tasks, customers api.CostList }

func (r *round) readCustomerCosts(node wire.Client) (c customerCosts, err error) {
	path := "/v1/costs?credential=" + r.budget.Name + "&by="
	if err := caller.CallNode(r.ctx, node, http.MethodGet, path+"task,customer", nil, &c.tasks); err != nil {
		return c, err
	}
	err = caller.CallNode(r.ctx, node, http.MethodGet, path+"customer", nil, &c.customers)
	return c, err
}

// compareCustomers checks whom the calls are charged to. It needs the lock.
func (r *round) compareCustomers(c customerCosts) (findings []finding) {
	if r.customers == nil {
		return nil
	}
	type usage struct {
		calls  uint64
		tokens int
	}
	got, want := map[string]usage{}, map[string]usage{}
	for _, row := range c.tasks.Costs {
		customer := r.customers[r.keys[row.TaskID]]
		findings = append(findings, finding{ruleCustomer, row.Customer == customer, true,
			fmt.Sprintf("%d calls of task %s are charged to the customer %q, but its root has %q", row.Calls, row.TaskID, row.Customer, customer)})
		want[customer] = usage{want[customer].calls + row.Calls, want[customer].tokens + tokensOf(row.Money)}
	}
	for _, row := range c.customers.Costs {
		got[row.Customer] = usage{row.Calls, tokensOf(row.Money)}
	}
	// A call may be recorded between the two requests.
	return append(findings, finding{ruleCustomer, maps.Equal(got, want), false, fmt.Sprintf("the customers have %+v, but their tasks have %+v", got, want)})
}
