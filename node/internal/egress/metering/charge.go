package metering

import (
	"cmp"
	"slices"
	"strings"
)

// Charge returns the usage of the call so far. sent is false if the request cannot have reached the origin.
func (m *Meter) Charge(sent bool) Charge {
	r := m.response
	if r == nil {
		r = new(response)
	}
	u := r.usage.counts.usage()
	reported := u.input()+u.out > 0 || r.usage.counts[costNano] > 0 || m.billable && r.usage.has[costNano] || len(r.usage.iterations) > 0
	if m.endpoint == invocation && m.price("").Source != FromFallback {
		r.model = "" // it lacks the region, which changes the price
	}
	reported = reported || r.usage.has[audioMillis] && m.price(r.model).hasSecond
	c := Charge{Model: cmp.Or(r.model, m.prompt.model)}
	switch {
	case !reported && !m.billable:
		return Charge{} // "model" may mean something else in this API
	case !reported && (!sent || m.status >= 300), m.refused(r):
		return c
	case !reported && m.endpoint == batch:
		return m.quote.Charge
	case m.quote.Free:
		m.prices.Charged.Store(true)
	}
	tier := cmp.Or(r.usage.speed, r.usage.tier)
	if c.Estimated = !reported || !r.final() || m.incomplete(r, &u); c.Estimated {
		m.estimate(r, &u)
	}
	if c.Estimated || !r.usage.hasTier {
		tier = cmp.Or(tier, m.prompt.tier)
	}
	price := m.price(r.model)
	lastIsFree, lastIsCertain := r.lastAttemptIsFree()
	iterations, certain := r.billedIterations(lastIsFree)
	certain = certain && lastIsCertain
	exact := !c.Estimated && certain && m.understood(r, price)
	var sum amount
	add := func(price *Price, u usage) {
		price.addCost(&sum, &u, tier)
		exact = exact && !u.inconsistent && price.covers(&u, tier)
		c.In, c.Out, c.Unpriced = c.In+u.input(), c.Out+u.out, c.Unpriced || price.Source == FromFallback
	}
	// Iterations itemize the top-level counts, and add work that those leave out.
	itemized := !c.Estimated && slices.ContainsFunc(r.usage.iterations, func(it iteration) bool { return !it.extra })
	if itemized || lastIsFree && !c.Estimated {
		u = usage{searches: u.searches}
	}
	u.requests = 1
	u.searches += r.grounding.billed(c.Model)
	add(price, u)
	for _, it := range iterations {
		switch {
		case !it.extra && !itemized:
		case it.model == "" || it.model == r.model && !it.fallback:
			add(price, it.usage())
		default:
			add(m.prices.Resolve(it.model, m.now), it.usage())
		}
	}
	c.Nano = r.usage.counts[costNano]
	switch {
	case c.Estimated || !r.usage.has[costNano]:
		c.Nano, c.Estimated = max(c.Nano, sum.nano()), !exact
	case !r.usage.ownKey:
		c.Unpriced = false
	case r.usage.has[upstreamNano]:
		c.Nano, c.Unpriced = min(c.Nano+r.usage.counts[upstreamNano], maxNano), false
	default: // the router states only its fee
		c.Nano, c.Estimated = min(c.Nano+sum.nano(), maxNano), true
	}
	return c
}

// understood reports whether the counts and the tier of a response are all that its price depends on.
func (m *Meter) understood(r *response, price *Price) bool {
	unconfirmedTier := m.prompt.tier != "" && !r.usage.hasTier && r.usage.speed == ""
	unreportedSearch := m.prompt.webSearch && r.usage.counts[searches] == 0 && price.request == 0 // as in chat completions
	unpricedRegion := m.endpoint == invocation && r.model != ""
	return !r.usage.unknown && !m.prompt.guardrail && !unconfirmedTier && !unreportedSearch && !unpricedRegion
}

// covers reports whether the price has its own rates for the tier and for each part of u.
func (p *Price) covers(u *usage, tier string) bool {
	rates := p.ratesFor(tier, u.input()-u.toolIn)
	noTier := tier != "" && tier != tierBatch && rates.Tier == "" || rates.Above < p.ratesFor("", u.input()-u.toolIn).Above
	noAudio := u.media[audio].in+u.media[audio].out > 0 && p.media[audio] == mediaRates{}
	noImage := u.media[image].out > 0 && p.media[image].out == 0
	noFee := u.searches > 0 && !p.hasSearch || u.audioMillis > 0 && !p.hasSecond
	return !noTier && !noAudio && !noImage && !noFee
}

// price returns the price of the reported model, unless a better source or entry prices the requested one, such as a
// rule for the name of a deployment.
func (m *Meter) price(reported string) *Price {
	price := m.prices.Resolve(cmp.Or(reported, m.prompt.model), m.now)
	requested := m.prices.Resolve(cmp.Or(m.prompt.model, reported), m.now)
	addsProvider := requested != price && strings.Contains(requested.Model, "/") && strings.HasSuffix(undated(m.prompt.model), "/"+undated(reported))
	if requested.Source < price.Source || requested.Source == price.Source && (price.Model == "*" || addsProvider) {
		return requested
	}
	return price
}

// incomplete reports whether the last usage of a model call leaves out its input or its output.
func (m *Meter) incomplete(r *response, u *usage) bool {
	if !m.billable || m.endpoint == media || r.usage.has[costNano] || len(r.usage.iterations) > 0 {
		return false
	}
	return u.input() == 0 || m.endpoint != embedding && !r.usage.has[outputTokens] && !r.usage.has[reasoningBeside] && r.textParts > 0
}

// estimate completes u from the request and from the part of the response that has arrived.
func (m *Meter) estimate(r *response, u *usage) {
	p := &m.prompt
	if u.input() == 0 {
		u.in = p.likelyInput()
	}
	if !r.usage.has[audioMillis] {
		u.audioMillis = p.audioMillis
	}
	out, limit := max((r.textBytes+bytesPerToken-1)/bytesPerToken, r.textParts), cmp.Or(p.limit, maxTokens)
	whole := r.ended && r.framing == plainJSON && r.depth == 0 && m.status < 300
	switch {
	case m.endpoint == media || p.background && out < unseenOut: // a background response continues without the caller
		out = m.output(p, unseenOut)
	case whole && out == 0:
		out = min(r.size/bytesPerToken, cmp.Or(p.limit, 4*unseenOut)) // it may be an image
	case !whole && (out == 0 || !r.streamed()): // the origin may have generated all of it
		out = max(out, m.output(p, m.unseenOutput()))
	}
	u.out = max(u.out, min(max(out, 1), m.output(p, limit)))
}
