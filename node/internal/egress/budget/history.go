package budget

import (
	"maps"
	"time"

	"github.com/quorate/quorate/ledger"
)

// A quote can be too small, so a call also reserves the largest recent usage of similar calls. Until
// a node has seen one succeed, it lets a single call probe the cost.
const (
	historyCalls = 128 // the largest usage is remembered for one to two times this many calls
	maxHistories = 1 << 12
	probeTimeout = 5 * time.Second // further calls wait this long for the probe, then go ahead with the amounts below
	coldTokens   = 1_000_000       // minimum reservation beside a probe
	coldNano     = 5_000_000_000
)

// Beside a slow probe, the minimum reservation would keep a small budget closed until calls time out. For
// a call with a quote, it therefore falls to a part of the unspent amount as the probe gets older.
const (
	slowProbeMillis, slowProbePart       = 10_000, 4
	overdueProbeMillis, overdueProbePart = 45_000, 1024 // before MaxWait
)

// maxAmount caps one call's usage, so that sums cannot overflow. It is the highest possible limit.
const maxAmount = 1 << 50

// usage is an amount of tokens and money.
type usage struct{ tokens, nano int64 }

func usageOf(c *ledger.Call) usage {
	return usage{int64(min(min(c.In, maxAmount)+min(c.Out, maxAmount), maxAmount)), int64(min(c.Nano, maxAmount))}
}

func (u usage) atLeast(v usage) usage { return usage{max(u.tokens, v.tokens), max(u.nano, v.nano)} }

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
type callClass struct{ credential, model, method string }

// history is the recent usage of one class of calls.
type history struct {
	known             bool // a call has succeeded
	current, previous usage
	count             int

	probe *probe // nil unless a call is finding out the cost
}

type probe struct {
	until time.Time
	done  chan struct{} // closed when the call ends
}

func (k *Keeper) historyOf(c *ledger.Call) *history {
	class := callClass{c.Credential, c.Model, c.Method}
	h := k.history[class]
	if h == nil {
		if len(k.history) >= maxHistories { // callers choose the model names
			if maps.DeleteFunc(k.history, func(_ callClass, h *history) bool { return !h.known }); len(k.history) >= maxHistories/2 {
				clear(k.history)
			}
		}
		h = new(history)
		k.history[class] = h
	}
	return h
}

func (h *history) largest() usage { return h.current.atLeast(h.previous) }

// note adds a finished call. A failed call proves nothing about the cost of a successful one.
func (h *history) note(c *ledger.Call) {
	if h.current = h.current.atLeast(usageOf(c)); c.Status/100 != 2 {
		return
	}
	if h.known, h.count = true, h.count+1; h.count == historyCalls {
		h.previous, h.current, h.count = h.current, usage{}, 0
	}
}

// awaited returns the probe that a new call must wait for, or nil.
func (h *history) awaited() *probe {
	if h.known || h.probe == nil || !time.Now().Before(h.probe.until) {
		return nil
	}
	return h.probe
}
