package driver

import (
	"context"
	"encoding/json"
	"strconv"
	"sync"

	acp "github.com/coder/acp-go-sdk"
)

// costTolerance is the rounding error between two sums of the same costs, in USD.
const costTolerance = 1e-9

// acpCost derives the cost of a turn from the session totals that an agent reports. The meter is the
// last total. It is safe for concurrent use.
type acpCost struct {
	events *eventSink
	// zeroIsUnknown is set for opencode, which reports 0 for a model without a price.
	zeroIsUnknown bool

	mu          sync.Mutex
	base, total float64 // the session's total before the turn, and now
	read        bool    // this process has reported a total
	known       bool    // the latest report in this turn was valid
}

func newACPCost(t Turn, zeroIsUnknown bool, events *eventSink) *acpCost {
	c := &acpCost{events: events, zeroIsUnknown: zeroIsUnknown}
	if v, err := strconv.ParseFloat(t.Meter, 64); err == nil && t.Conversation != "" && validUSD(v) {
		c.base, c.total = v, v
	}
	return c
}

// restart declares that the agent counts from zero again.
func (c *acpCost) restart() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.base, c.total = 0, 0
}

// report records a session total. One from before the prompt says nothing about this turn.
func (c *acpCost) report(cost acp.Cost, prompted bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.usage()
	if cost.Currency != "USD" || !validUSD(cost.Amount) || cost.Amount == 0 && c.zeroIsUnknown {
		c.known = false
	} else {
		if !c.read && cost.Amount < c.base-costTolerance { // the total restarted when the session was loaded
			c.base, c.total = 0, 0
		}
		c.total, c.read, c.known = max(c.total, cost.Amount), true, prompted
	}
	if u := c.usage(); prompted && u != before {
		c.events.send(Event{Usage: &u})
	}
}

// usage requires the lock.
func (c *acpCost) usage() Usage {
	u := Usage{USD: roundUSD(c.total - c.base), Known: c.known}
	if c.total > 0 {
		u.Meter = strconv.FormatFloat(c.total, 'g', -1, 64)
	}
	return u
}

// final returns the cost of the turn. An agent that did not respond may have made more model calls.
func (c *acpCost) final(responded bool) Usage {
	c.mu.Lock()
	defer c.mu.Unlock()
	u := c.usage()
	u.Known = u.Known && responded
	return u
}

// priceGemini prices the tokens that Gemini CLI reports for a turn. Other agents do not name the
// model, and some count only their last model call.
func (c *acpCost) priceGemini(price PriceFunc, r *acp.PromptResponse) {
	var quota struct {
		Models []struct {
			Model  string
			Tokens struct {
				In  uint64 `json:"input_tokens"`
				Out uint64 `json:"output_tokens"`
			} `json:"token_count"`
		} `json:"model_usage"`
	}
	if json.Unmarshal(r.Meta["quota"], &quota) != nil || len(quota.Models) == 0 || c.final(true).Known {
		return
	}
	var cached, thoughts uint64 // reported only as sums over the models
	if u := r.Usage; u != nil {
		if u.CachedReadTokens != nil && len(quota.Models) == 1 {
			cached = uint64(max(*u.CachedReadTokens, 0))
		}
		if u.ThoughtTokens != nil {
			thoughts = uint64(min(max(*u.ThoughtTokens, 0), maxTokens))
		}
	}
	b := newBill(context.Background(), price) // a cancelled turn has a cost too
	for _, m := range quota.Models {
		cached = min(cached, m.Tokens.In)
		b.add(m.Model, Tokens{In: min(m.Tokens.In-cached, maxTokens), CacheRead: min(cached, maxTokens), Out: min(m.Tokens.Out, maxTokens) + thoughts})
		thoughts = 0
	}
	u := b.usage()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.base, c.known = c.total-u.USD, u.Known // the meter stays, because these tokens are not cumulative
	c.events.send(Event{Usage: new(c.usage())})
}
