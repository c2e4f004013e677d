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
}

// NeverResets is the UntilMillis of a limit that waiting cannot lift, such as a budget per task.
const NeverResets = 1 << 62

// ThrottleSlackMillis is how long after a budget or rate limit resets a failure is still blamed on that limit.
const ThrottleSlackMillis = 2000

// Explains reports whether t, which may be nil, is to blame for a failure at the given ledger time.
func (t *Throttle) Explains(millis int64) bool {
	return t != nil && millis <= t.UntilMillis+ThrottleSlackMillis
}

// IsLifted reports whether the exhausted limit has changed since the refusal, and now admits the agent's calls.
func (t *Throttle) IsLifted(c *control.Control, agent string, millis int64) bool {
	b := c.Budget(t.Spent.Budget)
	hasChanged := b == nil || b.Limit(control.Meter(t.Spent.Meter)) != t.Limit
	return t.Limit > 0 && hasChanged && !IsSpent(c, t.Spent, agent, millis)
}

// IsSpent reports whether a budget has the given limit, and an agent has exhausted it.
func IsSpent(c *control.Control, limit task.SpentLimit, agent string, millis int64) bool {
	b := c.Budget(limit.Budget)
	m := control.Meter(limit.Meter)
	if b == nil || b.Limit(m) == 0 {
		return false
	}
	id := control.AccountID{Budget: limit.Budget, Meter: m}
	if b.Each {
		id.Of = c.Payer(agent)
	}
	a := c.Account(id, m.Window(millis), millis)
	return a.Used() >= b.Limit(m)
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
