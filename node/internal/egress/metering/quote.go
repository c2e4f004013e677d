package metering

import "cmp"

// Assumptions of a quote, in tokens.
const (
	likelyOut     = 1 << 11 // per choice, unless a limit is lower
	reservedOut   = 1 << 14 // the same for a reservation
	contextTokens = 1 << 17 // of a stored conversation whose size is unknown
	startedOut    = 1 << 8  // of a stream that has shown no output yet
)

// Quote is the likely usage of a call, computed from its request.
type Quote struct {
	Charge         // Estimated is set only for a batch, whose quote is also its first charge
	Context string // ID of the earlier response, conversation or cache that the request continues

	// Free is true if the endpoint is known to cost nothing, such as a list of models. A quote of zero
	// without Free means that the cost is unknown until the response reports it.
	Free bool
}

// Quote returns the likely usage of the call.
func (m *Meter) Quote() Quote { return m.quote }

// likely returns the quote of a prompt, with at most maxOut tokens per choice.
func (m *Meter) likely(p *prompt, maxOut uint64) Quote {
	price := m.prices.Resolve(p.model, m.now)
	out := min(cmp.Or(p.limit, price.MaxOut, maxOut), maxOut)
	if p.tier == tierBatch { // the results arrive hours later, when the budget can no longer react
		out = cmp.Or(p.limit, unseenOut)
	}
	u := usage{in: p.likelyInput(), out: m.output(p, out), requests: 1, audioMillis: p.audioMillis}
	u.media[image].out = u.out // if the model has a price for images, it probably generates one
	if p.tier != tierBatch {
		u.media[image].out = m.output(p, min(out, likelyOut))
	}
	var sum amount
	price.addCost(&sum, &u, p.tier)
	return Quote{Context: p.context,
		Charge: Charge{Model: p.model, In: u.in, Out: u.out, Nano: sum.nano(), Unpriced: price.Source == FromFallback}}
}

// addToBatch adds one request of a batch to the quote.
func (m *Meter) addToBatch(p *prompt) {
	p.model, p.tier = cmp.Or(m.prompt.model, p.model), tierBatch
	q, one := &m.quote, m.likely(p, likelyOut)
	if q.Model == "" || one.Unpriced && !q.Unpriced {
		q.Model, q.Unpriced, q.Estimated = one.Model, one.Unpriced, true
	}
	q.In, q.Out, q.Nano = min(q.In+one.In, maxTokens), min(q.Out+one.Out, maxTokens), min(q.Nano+one.Nano, maxNano)
}

// QuoteWithContext sets the size of the request's context, which reservations and estimates then include too.
func (m *Meter) QuoteWithContext(tokens uint64) Quote {
	m.prompt.otherTokens += tokens
	m.prompt.context = ""
	return m.likely(&m.prompt, likelyOut)
}

// Reservation returns the usage that budgets reserve for the call: its input, and its output limit up to reservedOut.
func (m *Meter) Reservation() Charge {
	if m.quote.In == 0 || m.endpoint == batch {
		return m.quote.Charge
	}
	p := m.prompt
	if p.context != "" {
		p.otherTokens += contextTokens - referredTokens/bytesPerToken
	}
	return m.likely(&p, reservedOut).Charge
}
