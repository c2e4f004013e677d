package lease

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
)

// Throttle records that a budget or rate limit refused a proxied call during an attempt.
type Throttle struct {
	UntilMillis int64  `json:"until"`           // ledger time at which the limit resets
	Fleet       string `json:"fleet,omitempty"` // the call was made for this fleet
	Reason      string `json:"reason"`

	Spent task.SpentLimit `json:"spent,omitzero"` // set for an exhausted budget that resets
	Limit uint64          `json:"limit,omitzero"` // the value of that limit at the refusal; 0 before version 0.6

	// Customer is set if the limit is that of one customer. The empty name stands for the tasks without one.
	Customer *string `json:"customer,omitempty"`
}

// CoversCustomer reports whether the limit applies to the tasks of a customer, or with "" to those without one.
func (t *Throttle) CoversCustomer(customer string) bool {
	return t.Customer == nil || *t.Customer == customer
}

// NeverResets is the UntilMillis of a limit that waiting cannot lift, such as a budget per task.
const NeverResets = 1 << 62

// ThrottleSlackMillis is how long after a budget or rate limit resets a failure is still blamed on that limit.
const ThrottleSlackMillis = 2000

// Explains reports whether t, which may be nil, is to blame for a failure at the given ledger time.
func (t *Throttle) Explains(millis int64) bool {
	return t != nil && millis <= t.UntilMillis+ThrottleSlackMillis
}

// IsLifted reports whether the exhausted limit has changed since the refusal, and now admits the calls of an agent for
// a customer.
func (t *Throttle) IsLifted(c *control.Control, agent, customer string, millis int64) bool {
	limit, limited := c.AccountLimit(accountOf(c, t.Spent, agent, customer))
	isKnown := t.Limit > 0 || t.Customer != nil && t.Spent.Budget != "" // an override may have set the limit to 0
	hasChanged := !limited || limit != t.Limit
	return isKnown && hasChanged && !IsSpent(c, t.Spent, agent, customer, millis)
}

// IsSpent reports whether a budget has the given limit, and it is exhausted for the calls of an agent for a customer.
func IsSpent(c *control.Control, limit task.SpentLimit, agent, customer string, millis int64) bool {
	id := accountOf(c, limit, agent, customer)
	amount, limited := c.AccountLimit(id)
	if !limited {
		return false
	}
	a := c.Account(id, id.Meter.Window(millis), millis)
	return a.Used() >= amount
}

func accountOf(c *control.Control, limit task.SpentLimit, agent, customer string) control.AccountID {
	id := control.AccountID{Budget: limit.Budget, Meter: control.Meter(limit.Meter)}
	switch b := c.Budget(id.Budget); {
	case b == nil:
	case b.Extension.EachCustomer:
		return control.CustomerAccount(id.Budget, id.Meter, customer)
	case b.Each:
		id.Of = c.Payer(agent)
	}
	return id
}

// SetThrottle records that the current attempt at a held task was throttled. If the attempt is throttled more
// than once, the latest reset time is kept.
func (h *Holdings) SetThrottle(id ledger.TaskID, t *Throttle) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if x := h.of(id); x != nil && (x.throttle == nil || x.throttle.UntilMillis < t.UntilMillis) {
		x.throttle = t
	}
}

// ThrottleOf returns the Throttle recorded for an attempt, or nil if there is none.
func (h *Holdings) ThrottleOf(id ledger.TaskID, epoch uint64) *Throttle {
	h.mu.Lock()
	defer h.mu.Unlock()
	if x := h.of(id); x != nil && x.epoch == epoch {
		return x.throttle
	}
	return nil
}
