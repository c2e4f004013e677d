package metering

import "cmp"

// Assumptions of a quote, in tokens.
const (
	likelyOut     = 1 << 11 // per choice, unless a limit is lower
	contextTokens = 400_000 // of a stored conversation whose size is unknown
	startedOut    = 1 << 8  // of a stream that has shown no output yet
)

// Quote is the likely usage of a call, computed from its request.
type Quote struct {
	Charge         // Estimated is set only for a batch, whose quote is also its first charge
	Limit   uint64 // of the output tokens; zero if the request sets none
	Context string // ID of the earlier response, conversation or cache that the request continues

	// Free is true if the endpoint is known to cost nothing, such as a list of models. A quote of zero
	// without Free means that the cost is unknown until the response reports it.
	Free bool
}

// Quote returns the likely usage of the call.
func (m *Meter) Quote() Quote { return m.quote }

// likely returns the quote of a prompt.
func (m *Meter) likely(p *prompt) Quote {
	price := m.prices.Resolve(p.model, m.now)
	out := min(cmp.Or(p.limit, price.MaxOut, likelyOut), likelyOut)
	if p.tier == tierBatch { // the results arrive hours later, when the budget can no longer react
		out = cmp.Or(p.limit, unseenOut)
	}
	u := usage{in: p.likelyInput(), out: m.output(p, out), requests: 1}
	u.media[image].out = u.out // if the model has a price for images, it probably generates one
	var sum amount
	price.addCost(&sum, &u, p.tier)
	return Quote{Limit: p.limit, Context: p.context,
		Charge: Charge{Model: p.model, In: u.in, Out: u.out, Nano: sum.nano(), Unpriced: price.Source == FromFallback}}
}

// addToBatch adds one request of a batch to the quote.
func (m *Meter) addToBatch(p *prompt) {
	p.model, p.tier = cmp.Or(m.prompt.model, p.model), tierBatch
	q, one := &m.quote, m.likely(p)
	if q.Model == "" || one.Unpriced && !q.Unpriced {
		q.Model, q.Unpriced, q.Estimated = one.Model, one.Unpriced, true
	}
	q.In, q.Out, q.Nano = min(q.In+one.In, maxTokens), min(q.Out+one.Out, maxTokens), min(q.Nano+one.Nano, maxNano)
}

// QuoteWithContext returns the quote if its context has the given size, which estimates then include too.
// Zero assumes a large context, but only for this quote.
func (m *Meter) QuoteWithContext(tokens uint64) Quote {
	p := m.prompt
	p.otherTokens += cmp.Or(tokens, contextTokens)
	m.prompt.otherTokens += tokens
	return m.likely(&p)
}
