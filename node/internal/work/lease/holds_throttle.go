package lease

import "github.com/quorate/quorate/ledger"

// Throttle records that a budget or rate limit refused a proxied call during an attempt.
type Throttle struct {
	UntilMillis int64  `json:"until"`           // ledger time at which the limit resets
	Fleet       string `json:"fleet,omitempty"` // the call was made for this fleet
	Reason      string `json:"reason"`
}

// SetThrottle marks the current attempt at a held task. The latest reset time wins.
func (h *Holdings) SetThrottle(id ledger.TaskID, t *Throttle) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if x := h.of(id); x != nil && (x.throttle == nil || x.throttle.UntilMillis < t.UntilMillis) {
		x.throttle = t
	}
}

// ThrottleOf returns the mark of an attempt, or nil.
func (h *Holdings) ThrottleOf(id ledger.TaskID, epoch uint64) *Throttle {
	h.mu.Lock()
	defer h.mu.Unlock()
	if x := h.of(id); x != nil && x.epoch == epoch {
		return x.throttle
	}
	return nil
}
