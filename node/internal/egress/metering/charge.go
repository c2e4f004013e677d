package metering

import (
	"cmp"
	"slices"
)

// Charge returns the usage of the call so far. sent is false if the request cannot have reached the origin.
func (m *Meter) Charge(sent bool) Charge {
	r := m.response
	if r == nil {
		r = new(response)
	}
	u := r.usage.counts.usage()
	reported := u.input()+u.out > 0 || r.usage.counts[costNano] > 0 || len(r.usage.iterations) > 0
	c := Charge{Model: cmp.Or(r.model, m.prompt.model)}
	switch {
	case !reported && !m.billable:
		return Charge{} // "model" may mean something else in this API
	case !reported && (!sent || rejected(m.status)):
		return c
	case !reported && m.endpoint == batch:
		return m.batch
	}
	tier := r.usage.tier
	if c.Estimated = !reported || !r.final() || m.incomplete(r, &u); c.Estimated {
		m.estimate(r, &u)
		tier = cmp.Or(tier, m.prompt.tier)
	}
	var sum amount
	add := func(price Resolved, u usage) {
		price.addCost(&sum, &u, tier)
		c.In, c.Out, c.Unpriced = c.In+u.input(), c.Out+u.out, c.Unpriced || price.Source == FromFallback
	}
	price := m.price(r.model)
	// Iterations itemize the top-level counts, and add work that those leave out.
	itemized := !c.Estimated && slices.ContainsFunc(r.usage.iterations, func(it iteration) bool { return !it.extra })
	if itemized {
		u = usage{searches: u.searches}
	}
	u.requests = 1
	add(price, u)
	for _, it := range r.usage.iterations {
		switch {
		case !it.extra && !itemized:
		case it.model == "" || it.model == r.model:
			add(price, it.usage())
		default:
			add(m.prices.Resolve(it.model, m.now), it.usage())
		}
	}
	if c.Nano = sum.nano(); r.usage.counts[costNano] > 0 && !c.Estimated {
		c.Nano, c.Unpriced = r.usage.counts[costNano], false
	} else if tier == tierFast && price.ratesFor(tier, 0).Tier == "" { // it costs more than the standard price
		c.Estimated = true
	} else if m.omitsToolFee(r, price.Price) {
		c.Estimated = true
	}
	return c
}

// omitsToolFee reports whether the call used a provider's tool whose fee is missing from the charge.
func (m *Meter) omitsToolFee(r *response, price *Price) bool {
	if r.paidTool || r.usage.counts[codeExecutions] > 0 {
		return true
	}
	if r.usage.counts[searches] > 0 {
		return !price.hasSearch
	}
	return m.prompt.webSearch && price.request == 0 // chat completions do not report their searches
}

// rejected reports whether a status says that the origin did no billable work. A gateway's error does not: the
// model behind it may have finished.
func rejected(status int) bool {
	return status >= 300 && status != 502 && status != 504 && (status < 520 || status > 524)
}

// price returns the price of the reported model, unless a better source prices the requested one, such as a
// rule for the name of a deployment.
func (m *Meter) price(reported string) Resolved {
	price := m.prices.Resolve(cmp.Or(reported, m.prompt.model), m.now)
	if reported != "" && m.prompt.model != "" && reported != m.prompt.model {
		if requested := m.prices.Resolve(m.prompt.model, m.now); requested.Source < price.Source || requested.Source == price.Source && price.Model == "*" {
			return requested
		}
	}
	return price
}

// incomplete reports whether the last usage of a model call leaves out its input or its output.
func (m *Meter) incomplete(r *response, u *usage) bool {
	if !m.billable || m.endpoint == media || r.usage.counts[costNano] > 0 || len(r.usage.iterations) > 0 {
		return false
	}
	return u.input() == 0 || m.endpoint != embedding && !r.usage.hasOutput && r.textParts > 0
}

// estimate completes u from the request and from the part of the response that has arrived.
func (m *Meter) estimate(r *response, u *usage) {
	p := &m.prompt
	if u.input() == 0 {
		u.in = p.likelyInput()
	}
	out, limit := max((r.textBytes+bytesPerToken-1)/bytesPerToken, r.textParts), cmp.Or(p.limit, maxTokens)
	whole := r.ended && r.framing == plainJSON && r.depth == 0 && m.status < 300
	switch {
	case m.background: // it continues without the caller
		out = max(out, m.output(p, cmp.Or(p.limit, unseenOut)))
	case m.endpoint == media:
		out = m.output(p, unseenOut)
	case whole && out == 0:
		out = r.size / bytesPerToken
	case !whole && (out == 0 || !r.streamed()): // the origin may have generated all of it
		out = max(out, m.output(p, unseenOut))
	}
	u.out = max(u.out, min(max(out, 1), m.output(p, limit)))
}

// Unpriced returns the model if it has no price, as far as the call is known.
func (m *Meter) Unpriced() (model string, ok bool) {
	switch r := m.response; {
	case r != nil && r.reported:
		c := m.Charge(true)
		return c.Model, c.Unpriced
	case r != nil && r.model != "" && m.billable:
		return r.model, m.price(r.model).Source == FromFallback
	}
	return m.quote.Model, m.quote.Unpriced
}

// Background returns the ID of a response that the origin is still generating. Its usage can be read by
// retrieving it; see [Meter.Retrieved].
func (m *Meter) Background() (id string, ok bool) {
	r := m.response
	if !m.background || r == nil || m.status >= 300 || r.final() || r.id == "" {
		return "", false
	}
	return r.id, true
}

// Retrieved returns the meter for retrieving this call's background response. Its charge is that of the
// original call.
func (m *Meter) Retrieved() *Meter {
	again := *m
	again.Respond(200, "")
	return &again
}

// Finished reports whether a complete response says that generation has ended.
func (m *Meter) Finished() bool {
	r := m.response
	return r != nil && r.ended && r.id != "" && !r.pending
}
