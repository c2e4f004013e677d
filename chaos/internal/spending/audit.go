package spending

import (
	"fmt"
	"math"
	"net/http"
	"slices"
	"time"

	"github.com/quorate/quorate/chaos/internal/caller"
	"github.com/quorate/quorate/node/api"
)

const (
	auditInterval = 2 * time.Second
	auditTimeout  = 2 * time.Minute  // after the faults, for the calls and shares of a node that has restarted
	idleTime      = 40 * time.Second // after which no node holds a share of an unused budget
)

// finding is the result of one check. Unless it is certain, a node may still have something to record.
type finding struct {
	rule    string
	holds   bool
	certain bool
	detail  string
}

func tokensOf(money float64) int { return int(math.Round(money / tokenMoney)) }

// auditFinally repeats the audit until the accounts agree or the time is up.
func (r *round) auditFinally() {
	deadline := time.Now().Add(auditTimeout)
	for more := true; more; more = caller.Sleep(r.ctx, auditInterval) {
		if last := time.Now().After(deadline); r.audit(last) || last {
			return
		}
	}
}

// audit compares the cluster's figures with the provider's, and reports whether the result is conclusive. If last is
// set, a figure that is still missing is a violation.
func (r *round) audit(last bool) bool {
	l := r.load
	var costs api.CostList
	var byCustomer customerCosts
	var budgets api.BudgetList
	node := l.AnyDirect()
	err := caller.CallNode(r.ctx, node, http.MethodGet, "/v1/budgets", nil, &budgets)
	if err == nil { // the costs come second, so that they have every call that the budget was charged for
		err = caller.CallNode(r.ctx, node, http.MethodGet, "/v1/costs?by=task&credential="+r.budget.Name, nil, &costs)
	}
	if err == nil && r.customers != nil {
		byCustomer, err = r.readCustomerCosts(node)
	}
	if err != nil {
		if last {
			l.require(ruleCost, false, r, "its costs cannot be read: %v", err)
		}
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	findings := append(r.compareCosts(costs), r.compareCustomers(byCustomer)...)
	for _, b := range budgets.Budgets {
		if b.Name == r.budget.Name && !r.lossy {
			findings = append(findings, r.compareSpending(b, costs)...)
		}
	}
	if !last && slices.ContainsFunc(findings, func(f finding) bool { return !f.holds && !f.certain }) {
		return false
	}
	for _, f := range findings {
		l.require(f.rule, f.holds, r, "%s", f.detail)
	}
	r.balanced = true
	return true
}

// compareCosts needs the lock.
func (r *round) compareCosts(costs api.CostList) (findings []finding) {
	attributed := uint64(0)
	for _, task := range r.tasks {
		var row api.Cost
		if i := slices.IndexFunc(costs.Costs, func(c api.Cost) bool { return c.TaskID == task }); i >= 0 {
			row = costs.Costs[i]
		}
		attributed += row.Calls
		own := slices.DeleteFunc(slices.Clone(r.calls), func(c *call) bool { return c.task != task })
		findings = append(findings, compareCost(task, row, billOf(own), r.lossy)...)
	}
	return append(findings, finding{ruleCost, attributed == costs.Total.Calls, true, fmt.Sprintf("only %d of %d calls are charged to its tasks", attributed, costs.Total.Calls)})
}

// compareCost compares one task's recorded cost with its bill.
func compareCost(task string, row api.Cost, b bill, lossy bool) []finding {
	exactCalls := int(row.Calls - row.Estimated.Calls)
	exact := tokensOf(row.Money - row.Estimated.Money)
	detail := fmt.Sprintf("task %s has %d exact calls with %d tokens and %d estimates with %d; the provider has %+v",
		task, exactCalls, exact, row.Estimated.Calls, tokensOf(row.Estimated.Money), b)
	invented := int(row.Calls) > b.admissible || exactCalls > b.withUsage || exact > b.tokens
	findings := []finding{{ruleCost, !invented, true, "too much is recorded: " + detail}}
	if lossy {
		return findings
	}
	complete := int(row.Calls) >= b.calls && exact >= b.tokens-(b.calls-exactCalls)*callTokens
	covered := tokensOf(row.Money) >= b.tokens-b.unmetered
	return append(findings, finding{ruleCost, complete && covered, false, "too little is recorded: " + detail})
}

// compareSpending compares a budget's accounts with the costs of its calls. It needs the lock.
func (r *round) compareSpending(b api.Budget, costs api.CostList) []finding {
	var sum api.BudgetUse
	for _, use := range b.Use {
		if use.Limit != "calls_at_once" {
			sum.Spent += use.Spent
		}
		sum.Reserved += use.Reserved
		sum.Unaccounted += use.Unaccounted
	}
	idle := time.Since(r.ended) > idleTime
	returned := (sum.Unaccounted == 0 || r.lostShares) && (sum.Reserved == 0 || !idle)
	excess := tokensOf(sum.Spent) - tokensOf(costs.Total.Money)
	return []finding{
		{ruleSpent, excess == 0, excess > 0, fmt.Sprintf("it has spent %g, but its calls cost %g", sum.Spent, costs.Total.Money)},
		{ruleSpent, returned, false, fmt.Sprintf("nodes have not returned their shares: %+v", b.Use)},
	}
}
