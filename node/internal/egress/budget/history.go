package budget

import (
	"maps"

	"github.com/quorate/quorate/ledger"
)

// A quote can be too small, so a call also reserves the amount by which similar calls have recently exceeded theirs.
const (
	excessDecay  = 8 // each call with a smaller excess closes this part of the gap
	unseenPart   = 4 // a guess about unseen input reserves at most this part of a limit
	maxHistories = 1 << 12
)

// maxAmount caps one call's usage, so that sums cannot overflow. It is the highest possible limit.
const maxAmount = 1 << 50

// usage is an amount of tokens and money.
type usage struct{ tokens, nano int64 }

func usageOf(c *ledger.Call) usage {
	return usage{int64(min(min(c.In, maxAmount)+min(c.Out, maxAmount), maxAmount)), int64(min(c.Nano, maxAmount))}
}

// on returns the amount that a call with this usage counts on a meter.
func (u usage) on(m ledger.Meter) int64 {
	switch {
	case m.Money():
		return u.nano
	case m.Tokens():
		return u.tokens
	}
	return 1
}

// metered reports whether a meter counts usage rather than calls.
func metered(m ledger.Meter) bool { return m.Money() || m.Tokens() }

// callClass identifies calls that are expected to cost about the same.
type callClass struct {
	credential, model, method string
	unseen                    bool
}

// history is the recent usage of one class of calls.
type history struct {
	known  bool  // a call has reported its usage
	excess usage // over the quote
}

func (k *Keeper) historyOf(r *Request) *history {
	class := callClass{r.Call.Credential, r.Call.Model, r.Call.Method, r.UnseenTokens > 0}
	if k.history[class] == nil {
		if len(k.history) >= maxHistories { // callers choose the model names
			if maps.DeleteFunc(k.history, func(_ callClass, h *history) bool { return !h.known }); len(k.history) >= maxHistories/2 {
				clear(k.history)
			}
		}
		k.history[class] = new(history)
	}
	return k.history[class]
}

// note adds a successful call. The excess rises at once, and falls slowly.
func (h *history) note(quoted, used usage) {
	next := func(old, excess int64) int64 { return max(excess, old-(old-excess)/excessDecay, 0) }
	h.known = true
	h.excess = usage{next(h.excess.tokens, used.tokens-quoted.tokens), next(h.excess.nano, used.nano-quoted.nano)}
}
