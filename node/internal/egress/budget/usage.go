package budget

import "github.com/quorate/quorate/ledger/control"

// maxAmount caps one call's usage, so that sums cannot overflow. It is the highest possible limit.
const maxAmount = 1 << 50

// usage is an amount of tokens and money.
type usage struct{ tokens, nano int64 }

func usageOf(c *control.Call) usage {
	return usage{int64(min(min(c.In, maxAmount)+min(c.Out, maxAmount), maxAmount)), int64(min(c.Nano, maxAmount))}
}

// on returns the amount that counts on a meter of money or tokens.
func (u usage) on(m control.Meter) int64 {
	if m.Money() {
		return u.nano
	}
	return u.tokens
}

// metered reports whether a meter counts usage rather than calls.
func metered(m control.Meter) bool { return m.Money() || m.Tokens() }
