package proxy

import (
	"errors"
	"fmt"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/egress/budget"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/agents"
)

// Before format 4, a task that waits more than a day for a monthly budget is tried again after recheckMillis, because
// raising the limit does not wake it.
const (
	dayMillis     = 24 * 3600_000
	recheckMillis = 3600_000
)

// throttleNotice notifies nodes that a call was rate limited until a known time, has met an unavailable provider,
// or was interrupted.
type throttleNotice struct {
	Caller heldTasksRequest `json:"caller"`
	Limit  lease.Throttle   `json:"limit"`

	Unavailable string `json:"unavailable,omitempty"` // the provider's host; since format 5
	Interrupted bool   `json:"interrupted,omitempty"` // see reportInterruption; since format 6
}

// refused marks the caller's tasks as throttled if err reports a spent or busy budget, or a busy origin.
func (n *Proxy) refused(c *call, err error) {
	var customer *string
	if budget.ConcernsOneCustomer(err) {
		if c.addsCustomer { // no task has that customer, so no override could wake it
			return
		}
		customer = &c.who.Customer
	}
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == "budget_spent" && e.Retry == api.RetryNo {
		c.tasks.Task = c.who.Task // the caller's other tasks have budgets of their own
		n.throttle(c, lease.Throttle{UntilMillis: lease.NeverResets, Reason: e.Detail})
	} else if ok && e.Code == "budget_spent" && e.After > dayMillis && n.FormatOf(spec.ControlShard) < ledger.Format4 {
		n.throttle(c, lease.Throttle{UntilMillis: n.LedgerMillis() + recheckMillis, Reason: e.Detail})
	} else if ok && (e.Code == "budget_spent" || e.Code == "upstream_busy") {
		limit := lease.Throttle{UntilMillis: n.LedgerMillis() + int64(e.After), Reason: e.Detail, Customer: customer}
		if spent, ok := errors.AsType[*budget.SpentError](err); ok {
			limit.Spent = task.SpentLimit{Budget: spent.Account.Budget, Meter: uint8(spent.Account.Meter)}
			limit.Limit = spent.Limit
		}
		n.throttle(c, limit)
	} else if ok && e.Code == "budget_busy" {
		n.throttle(c, lease.Throttle{UntilMillis: n.LedgerMillis() + unstatedDeferral.Milliseconds(), Reason: e.Detail, Customer: customer})
	}
}

// throttle marks the caller's tasks as throttled on every node. If such a task then fails, it is deferred
// until the limit resets.
func (n *Proxy) throttle(c *call, limit lease.Throttle) {
	if c.isDirect() {
		return
	}
	limit.Fleet = c.tasks.Fleet
	notice := throttleNotice{Caller: c.tasks, Limit: limit}
	n.NotifyPeers(route.NotifyThrottled, notice)
	n.markThrottled(0, notice)
}

func (n *Proxy) markThrottled(_ uint64, notice throttleNotice) {
	q := notice.Caller
	caller := fmt.Sprint(q)
	if customer := notice.Limit.Customer; customer != nil { // one customer's rejection must not replace another's
		caller += " for " + *customer
	}
	n.agents.NoteRejection(agents.Rejection{Caller: caller, Agents: n.agentsOf(q), TaskID: q.Task, Throttle: notice.Limit,
		Unavailable: notice.Unavailable, Interrupted: notice.Interrupted})
}

// agentsOf returns a filter for the agents that a request selects. The filter takes no lock.
func (n *Proxy) agentsOf(q heldTasksRequest) func(id string) bool {
	if q.Caller.Own == "" && len(q.Caller.Hidden) == 0 {
		return q.matchesAgent
	}
	mine := map[string]bool{}
	n.Control.View(func(c *control.Control) {
		c.EachAgent(func(_ int, a *control.Agent) {
			if q.matchesAgent(a.ID) && q.Caller.runs(n.fleets.HomeOf(a)) {
				mine[a.ID] = true
			}
		})
	})
	return func(id string) bool { return mine[id] }
}

func (q heldTasksRequest) matchesAgent(id string) bool {
	return (q.Agent == "" || q.Agent == id) && api.Caller{Agents: q.Mine}.SpeaksFor(id) && api.Caller{Agents: q.And}.SpeaksFor(id)
}
