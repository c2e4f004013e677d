package metering

import "cmp"

// Interim returns the charge of a stream if it were interrupted now. It returns false for other responses.
func (m *Meter) Interim() (Charge, bool) {
	r := m.response
	if r == nil || !m.billable || !r.streamed() || r.ended || r.final() {
		return Charge{}, false
	}
	cut := *m
	if r.textParts == 0 && !m.prompt.background {
		cut.prompt.limit = min(cmp.Or(m.prompt.limit, startedOut), startedOut)
	}
	return cut.Charge(true), true
}

// Answered reports whether the model has finished, although its usage may still follow.
func (m *Meter) Answered() bool { return m.response != nil && m.response.certain }

// Stored returns the ID under which the origin keeps the call's response or batch, or "". pending is true if
// the usage has yet to be retrieved from there.
func (m *Meter) Stored() (id string, pending bool) {
	r := m.response
	if r == nil || m.status >= 300 || m.endpoint != stored && m.endpoint != batch {
		return "", false
	}
	return r.id, r.id != "" && (m.endpoint == batch || !r.final())
}

// AddResult adds the usage of a stored response, or of one result of a batch, at the prices of a time in Unix
// milliseconds. c.Model applies unless the body names a model. It returns false if the body reports no usage.
func (c *Charge) AddResult(prices *Prices, millis int64, body []byte, inBatch bool) bool {
	m := Meter{prices: prices, now: millis, endpoint: generation, billable: true}
	m.Respond(200, nil)
	m.Feed(body, true)
	if inBatch {
		m.response.usage.tier = tierBatch
	}
	if !inBatch || m.response.model == "" { // a batch can mix models
		m.prompt.model = c.Model
	}
	x := m.Charge(true)
	*c = Charge{Model: x.Model, In: min(c.In+x.In, maxTokens), Out: min(c.Out+x.Out, maxTokens), Nano: min(c.Nano+x.Nano, maxNano),
		Estimated: c.Estimated || x.Estimated, Unpriced: c.Unpriced || x.Unpriced}
	return m.response.reported && (!inBatch || m.response.usage.counts != counts{}) // zeros are a batch's placeholder
}
