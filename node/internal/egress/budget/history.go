package budget

import "github.com/quorate/quorate/ledger"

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

// on returns the amount that counts on a meter of money or tokens.
func (u usage) on(m ledger.Meter) int64 {
	if m.Money() {
		return u.nano
	}
	return u.tokens
}

// metered reports whether a meter counts usage rather than calls.
func metered(m ledger.Meter) bool { return m.Money() || m.Tokens() }

// Class identifies calls that are expected to cost about the same.
type Class struct {
	Credential, Model, Method string
	LimitBits                 int  // of the output limit; 0 if the quote covers all of it
	Unseen                    bool // it continues a context of unknown size
}

// history holds, for each class in which a call has succeeded, the recent excess of the usage over the quote.
type history map[Class]usage

// note adds a successful call. The excess rises at once, and falls slowly.
func (h history) note(class Class, quoted, used usage) {
	recent, known := h[class]
	if !known && len(h) >= maxHistories { // callers choose the model names
		clear(h)
	}
	next := func(old, excess int64) int64 { return max(excess, old-(old-excess)/excessDecay, 0) }
	h[class] = usage{next(recent.tokens, used.tokens-quoted.tokens), next(recent.nano, used.nano-quoted.nano)}
}
