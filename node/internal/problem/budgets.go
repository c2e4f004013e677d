package problem

import (
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

var upstreamBusy = declare(entry{
	code: "upstream_busy", status: 429, layer: 2, retry: api.RetryLater,
	meaning: "The credential's origin asked clients to back off, so all calls to it are paused.",
	hint:    "retry after the delay in the Retry-After header",
})

func UpstreamBusy(origin string, millis int64) *api.Error {
	e := upstreamBusy.errorf("%s asked clients to back off", origin)
	e.After = int(max(millis, 1000))
	return e
}

var budgetSpent = declare(entry{
	code: "budget_spent", status: 429, layer: 2, retry: api.RetryLater,
	meaning: "A budget that applies to the call is exhausted for the current minute or day.",
	hint:    "wait for the budget to reset, or ask an administrator to raise it; see quorate budget list",
})

// BudgetSpent reports an exhausted budget that resets at until. Both times are ledger time.
func BudgetSpent(name, limit string, until, now int64) *api.Error {
	e := budgetSpent.errorf("budget %s is exhausted: the limit is %s; it resets at %s", name, limit, time.UnixMilli(until).UTC().Format(time.RFC3339))
	e.After = int(max(until-now, 1000))
	return e
}

var budgetBusy = declare(entry{
	code: "budget_busy", status: 429, layer: 2, retry: api.RetryLater,
	meaning: "The call timed out waiting for a slot under a budget's concurrency limit.",
	hint:    "retry later",
})

func BudgetBusy(name string, limit uint64) *api.Error {
	return budgetBusy.errorf("budget %s is at its limit of %d concurrent calls", name, limit)
}

var budgetNotFound = declare(entry{
	code: "budget_not_found", status: 404, layer: 2, retry: api.RetryNo,
	meaning: "No budget has this name.",
	hint:    "run quorate budget list to see the names",
})

// RefusedBudget converts the ledger's rejection of a budget command to an API error.
func RefusedBudget(name string, o ledger.Outcome) *api.Error {
	if o.Code == ledger.NotFound {
		return budgetNotFound.errorf("there is no budget %.80q", name)
	}
	return RefusedChange(o)
}

var invalidBudget = declare(entry{
	code: "invalid_budget", status: 422, layer: 2, retry: api.RetryNo,
	meaning: "The budget definition is invalid.",
	noHint:  inDetail,
})

// InvalidBudget rejects a budget definition.
func InvalidBudget(format string, args ...any) *api.Error {
	return invalidBudget.errorf(format, args...)
}
