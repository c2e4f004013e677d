package driver

import (
	"context"
	"fmt"
)

type claudeUsage struct {
	In         uint64 `json:"input_tokens"`
	Out        uint64 `json:"output_tokens"`
	CacheRead  uint64 `json:"cache_read_input_tokens"`
	CacheWrite uint64 `json:"cache_creation_input_tokens"`
	Cache      struct {
		Hour uint64 `json:"ephemeral_1h_input_tokens"` // part of CacheWrite
	} `json:"cache_creation"`
	Speed string
}

// claudeResponse is a model response. Several lines repeat its cumulative usage.
type claudeResponse struct {
	id, model string
	tokens    Tokens
}

// claudeCost determines a turn's cost: from tokens while it runs, and then from the result's
// total_cost_usd, which covers the whole conversation.
//
// The meter holds the last total, and the estimates of the interrupted turns since then. The next
// total includes such a turn only if Claude Code had the time to save it.
type claudeCost struct {
	bill                                     // since the last result
	base, since   float64                    // the meter
	settled       float64                    // this turn's cost up to its last result
	exact         bool                       // settled comes from a result
	lastResponses map[string]*claudeResponse // by subagent
}

func newClaudeCost(ctx context.Context, t Turn, price PriceFunc) claudeCost {
	c := claudeCost{bill: newBill(ctx, price), lastResponses: map[string]*claudeResponse{}}
	if _, err := fmt.Sscanf(t.Meter, "%g %g", &c.base, &c.since); err != nil || t.Conversation == "" || !validUSD(c.base) || !validUSD(c.since) {
		c.base, c.since = 0, 0
	}
	return c
}

func validUSD(usd float64) bool { return usd >= 0 && usd <= maxTurnUSD }

// begin starts a subagent's next response, unless id is that of its current one.
func (c *claudeCost) begin(parent, id, model string) {
	if r := c.lastResponses[parent]; r != nil && r.id == id && id != "" {
		return
	}
	if len(c.lastResponses) >= maxSubagents {
		clear(c.lastResponses)
	}
	c.lastResponses[shortLine(parent)] = &claudeResponse{id: shortLine(id), model: shortLine(model)}
}

// update charges the new tokens of a subagent's current response, and reports whether there were any.
func (c *claudeCost) update(parent string, u claudeUsage) bool {
	r := c.lastResponses[parent]
	if r == nil {
		return false
	}
	hour := max(u.Cache.Hour, r.tokens.CacheWrite1h) // message_delta omits it
	added := r.tokens.advance(Tokens{In: u.In, Out: u.Out, CacheRead: u.CacheRead, CacheWrite: u.CacheWrite - min(hour, u.CacheWrite), CacheWrite1h: hour})
	if u.Speed == "fast" {
		r.tokens.Tier = u.Speed
	}
	added.Prompt, added.Tier = r.tokens.input(), r.tokens.Tier
	return c.add(r.model, added)
}

// settle replaces the estimate by the cost in a result.
func (c *claudeCost) settle(l *claudeLine, worked bool) {
	total, ok := l.Cost.(float64)
	if !ok || !validUSD(total) || total == 0 && c.used { // a crash reports zero
		return
	}
	var conversationOut uint64
	for _, m := range l.ModelUsage {
		conversationOut += m.OutputTokens
	}
	usd, estimate := roundUSD(total-c.base), c.bill.usage()
	switch {
	case total == 0: // nothing was loaded, so the meter still holds
		usd, total = 0, c.base
	case c.exact:
		usd = max(usd, 0)
	case usd < 0 || usd == 0 && worked || conversationOut > 0 && conversationOut == l.Usage.Out:
		usd, c.since = total, 0 // this version counts each run from zero
	case estimate.Known || !worked:
		usd, c.since = max(usd-c.since, min(usd, estimate.USD)), 0
	default:
		c.since = 0
	}
	c.settled, c.base, c.exact = c.settled+usd, total, true
	c.usd, c.used, c.incomplete = 0, false, false
	clear(c.unpriced)
}

func (c *claudeCost) usage() Usage {
	u := c.bill.usage()
	return Usage{USD: roundUSD(c.settled + u.USD), Known: u.Known || c.exact && !c.used, Meter: fmt.Sprintf("%g %g", c.base, roundUSD(c.since+u.USD))}
}
