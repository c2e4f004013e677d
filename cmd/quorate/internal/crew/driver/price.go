package driver

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

const (
	priceTimeout = 5 * time.Second // of one request to the cluster
	priceTTL     = time.Hour
	priceRetry   = 30 * time.Second // after a failed request
	maxModels    = 64               // in the price cache, and without a price in one turn
	maxTurnUSD   = 1e6              // the largest cost that is taken for a real one
	maxTokens    = 1 << 40          // a larger count is not believable, and sums must not overflow
)

// Tokens is the usage of one or more model calls. The counts do not overlap.
type Tokens struct {
	In, Out, CacheRead, CacheWrite, CacheWrite1h uint64
	// Prompt is the length of the call's whole prompt, which selects long-context rates. It is zero
	// for a sum of several calls.
	Prompt uint64
	Tier   string // a service tier such as "priority"; empty for the standard one
}

func (t *Tokens) counts() [5]*uint64 {
	return [...]*uint64{&t.In, &t.Out, &t.CacheRead, &t.CacheWrite, &t.CacheWrite1h}
}

// advance raises t to the cumulative counts in total, and returns the increase.
func (t *Tokens) advance(total Tokens) (added Tokens) {
	for i, n := range t.counts() {
		*added.counts()[i] = max(*n, min(*total.counts()[i], maxTokens)) - *n
		*n += *added.counts()[i]
	}
	return added
}

func (t Tokens) input() uint64 { return t.In + t.CacheRead + t.CacheWrite + t.CacheWrite1h }

// PriceFunc converts tokens to US dollars. It is safe for concurrent use.
type PriceFunc func(ctx context.Context, model string, t Tokens) (usd float64, known bool)

// ClusterPrices returns a PriceFunc for the cluster's built-in price table. A price is unknown if the
// table lacks the model, or if the node is too old to serve it.
func ClusterPrices(c *client.Client) PriceFunc { return cachedPrices(c.BuiltInPrice) }

func cachedPrices(fetch func(context.Context, string) (api.ModelPrice, error)) PriceFunc {
	type entry struct {
		rates   []api.TokenRates
		expires time.Time
	}
	var mu sync.Mutex // held during a request, so that slots share its result
	cache := map[string]entry{}
	return func(ctx context.Context, model string, t Tokens) (float64, bool) {
		mu.Lock()
		defer mu.Unlock()
		e := cache[model]
		if !time.Now().Before(e.expires) {
			// A cancelled turn has a cost too.
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), priceTimeout)
			defer cancel()
			switch p, err := fetch(ctx, model); {
			case err != nil: // an expired price is better than none
				e.expires = time.Now().Add(priceRetry)
			case p.Source == api.PriceFromFallback:
				e = entry{nil, time.Now().Add(priceTTL)}
			default:
				e = entry{p.Rates, time.Now().Add(priceTTL)}
			}
			if len(cache) >= maxModels {
				clear(cache)
			}
			cache[model] = e
		}
		r, ok := ratesFor(e.rates, t.Tier, t.Prompt)
		return (float64(t.In)*r.Input + float64(t.Out)*r.Output + float64(t.CacheRead)*r.CacheRead +
			float64(t.CacheWrite)*r.CacheWrite + float64(t.CacheWrite1h)*r.CacheWrite1h) / 1e6, ok
	}
}

// ratesFor selects rates by the rules in docs/reference/price-rules.md.
func ratesFor(rates []api.TokenRates, tier string, prompt uint64) (best api.TokenRates, ok bool) {
	for _, r := range rates {
		if r.ServiceTier == tier && (r.AboveTokens == 0 || prompt > r.AboveTokens) && (!ok || r.AboveTokens > best.AboveTokens) {
			best, ok = r, true
		}
	}
	switch {
	case ok || tier == "":
		return best, ok
	case tier == "fast":
		return ratesFor(rates, "priority", prompt)
	}
	return ratesFor(rates, "", prompt)
}

// bill adds up the cost of one turn's tokens.
type bill struct {
	price      func(model string, t Tokens) (float64, bool)
	usd        float64
	used       bool                 // tokens were added
	incomplete bool                 // a model call went uncounted
	unpriced   map[[2]string]Tokens // by model and tier; priced again later, since the node may be back
}

func newBill(ctx context.Context, price PriceFunc) bill {
	return bill{unpriced: map[[2]string]Tokens{}, price: func(model string, t Tokens) (float64, bool) {
		if price == nil || model == "" {
			return 0, false
		}
		return price(ctx, model, t)
	}}
}

// add charges tokens, and reports whether there were any.
func (b *bill) add(model string, t Tokens) bool {
	if t.input()+t.Out == 0 {
		return false
	}
	b.used = true
	if usd, ok := b.price(model, t); ok {
		b.usd += usd
	} else if len(b.unpriced) < maxModels {
		key := [2]string{model, t.Tier}
		for i, n := range new(b.unpriced[key]).counts() {
			*t.counts()[i] += *n
		}
		b.unpriced[key] = t
	} else {
		b.incomplete = true
	}
	return true
}

// usage returns the cost so far. A turn without any reported tokens has an unknown cost.
func (b *bill) usage() Usage {
	for key, t := range b.unpriced {
		if usd, ok := b.price(key[0], t); ok {
			b.usd += usd
			delete(b.unpriced, key)
		}
	}
	return Usage{USD: roundUSD(b.usd), Known: b.used && !b.incomplete && len(b.unpriced) == 0}
}

// roundUSD removes the noise of floating-point sums and differences.
func roundUSD(usd float64) float64 { return math.Round(usd*1e9) / 1e9 }
