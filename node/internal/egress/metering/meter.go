package metering

import (
	"cmp"
	"io"
	"mime"
	"mime/multipart"
	"slices"
	"strings"
)

// Assumptions about output that is not known, in tokens per choice.
const (
	unlimitedOut = 1 << 14 // quoted if neither the request nor the price has a limit
	unseenOut    = 1 << 12 // charged if the response did not arrive
)

// Meter determines the quote and the charge of one call. It is not safe for concurrent use.
type Meter struct {
	prices   *Prices
	now      int64
	endpoint endpoint
	billable bool // the call is known to be one for a model

	prompt     prompt
	quote      Quote
	quoted     amount
	batch      Charge // estimate of all requests in a batch
	batchCost  amount
	edit       Edit
	background bool

	status   int
	response *response // nil unless the body is read
}

// New returns the meter for a call at a time in Unix milliseconds. path holds the decoded segments.
//
// Every POST to a model API is billable, unless its endpoint is known not to be. Without a declared API, a call is
// billable if it names a model at a model's endpoint. Other paths are quoted as free until a call reports usage.
func New(prices *Prices, method string, path []string, now int64) *Meter {
	m := &Meter{prices: prices, now: now}
	m.endpoint, m.prompt.model = classify(method, path)
	m.prompt.model = cleanModel(m.prompt.model)
	if prices.api == NoAPI {
		m.endpoint = free
	}
	stores := m.endpoint == unknown && slices.ContainsFunc(path, func(s string) bool { return slices.Contains(storage[prices.api], s) })
	m.billable = prices.api != "" && method == "POST" && m.endpoint != free && !stores
	if m.endpoint == free || prices.api == "" && !prices.sawUsage.Load() && !providerPath(path) {
		m.quote = Quote{Model: m.prompt.model, Free: true}
	}
	return m
}

// WantsRequest reports whether the quote depends on the request body. If so, call [Meter.ReadRequest].
func (m *Meter) WantsRequest() bool { return m.billable || m.endpoint != unknown && m.endpoint != free }

// ReadRequest computes the quote from a decoded body. size is its length as sent. A body that cannot be
// read or parsed is quoted by its size; whether it is valid is for the origin to decide.
func (m *Meter) ReadRequest(body io.Reader, contentType string, size int64) {
	r := &request{}
	if m.endpoint == batch {
		r.item = m.addToBatch
	}
	if boundary := formBoundary(contentType); boundary != "" {
		r.model = formModel(multipart.NewReader(body, boundary))
		r.mediaTokens = max(uint64(size)/mediaBytesPerToken, minMediaTokens)
	} else if _, err := io.Copy(r, body); err != nil || !r.complete {
		r.bytes = uint64(max(r.offset, size)) - r.mediaBytes
	}
	if m.batch.Estimated {
		m.billable, m.quote.Free, m.prompt.model = true, false, m.quote.Model
		return
	}
	inPath := m.prompt.model
	if m.prompt = r.prompt; inPath != "" && (m.endpoint != chat || r.model == "") {
		m.prompt.model = inPath
	}
	// Other APIs also have paths such as /messages, so the path alone does not make a model call.
	if !m.billable && m.prompt.model == "" {
		return
	}
	m.billable, m.quote.Free = true, false
	if m.background = r.background && m.endpoint == stored; m.endpoint == batch { // its requests are in a file
		m.prompt.referred = true
		m.addToBatch(&m.prompt)
		return
	}
	if m.addToQuote(&m.prompt); m.endpoint == chat && r.complete && r.stream && !r.usageIsOn && !r.routerUsage {
		m.edit = r.askUsage
	}
}

// formBoundary returns the boundary of a multipart form, or "" for another content type.
func formBoundary(contentType string) string {
	if !strings.HasPrefix(contentType, "multipart/") {
		return ""
	}
	_, params, _ := mime.ParseMediaType(contentType) // nil if invalid
	return params["boundary"]
}

// formModel returns the field "model" of a form, or "".
func formModel(form *multipart.Reader) string {
	for {
		part, err := form.NextRawPart()
		if err != nil {
			return ""
		}
		if part.FormName() == "model" {
			b, _ := io.ReadAll(io.LimitReader(part, maxModelBytes)) // the origin rejects a truncated form
			return cleanModel(string(b))
		}
	}
}

// addToQuote adds the most that a prompt is likely to use.
func (m *Meter) addToQuote(p *prompt) {
	price := m.prices.Resolve(p.model, m.now)
	in, limit := p.bytes+p.mediaTokens, cmp.Or(p.limit, price.maxOut)
	if p.tools {
		in += toolTokens
	}
	if p.referred {
		in += referredTokens
	}
	out := m.output(p, cmp.Or(limit, unlimitedOut))
	tier := p.tier
	if tier == tierFlex { // the origin may ignore the request
		tier = ""
	}
	r := price.ratesFor(tier, in)
	inRate := max(r.In, r.CacheWrite)
	if p.longCache {
		inRate = max(inRate, r.CacheWrite1h)
	}
	m.quoted.add(in, inRate)
	m.quoted.add(1000, price.request)
	m.quoted.add(out, max(r.Out, price.reasoning, price.media[image].out))

	q := &m.quote
	if unpriced := price.Source == FromFallback; q.Model == "" || unpriced && !q.Unpriced {
		q.Model, q.Unpriced = p.model, unpriced
	}
	q.In, q.Out, q.Nano = min(q.In+in, maxTokens), min(q.Out+out, maxTokens), m.quoted.nano()
}

// output returns the output tokens of a prompt whose choices each have the given number.
func (m *Meter) output(p *prompt, each uint64) uint64 {
	if m.endpoint == embedding || strings.Contains(p.model, "embed") { // also in a batch, or on Bedrock
		return 0
	}
	return min(each*max(p.choices, 1), maxTokens)
}

// likelyInput estimates the input tokens of a prompt.
func (p *prompt) likelyInput() uint64 {
	in := (p.bytes+bytesPerToken-1)/bytesPerToken + p.mediaTokens
	if p.referred {
		in += referredTokens / bytesPerToken
	}
	return max(in, 1)
}

// addToBatch adds one request of a batch to the quote and to the estimate. The results arrive hours later,
// or are never read, so the estimate assumes that each request uses its output limit.
func (m *Meter) addToBatch(p *prompt) {
	p.model, p.tier = cmp.Or(m.prompt.model, p.model), tierBatch
	m.addToQuote(p)
	u := usage{in: p.likelyInput(), out: m.output(p, cmp.Or(p.limit, unseenOut)), requests: 1}
	m.prices.Resolve(p.model, m.now).addCost(&m.batchCost, &u, tierBatch)
	m.batch = Charge{Model: m.quote.Model, In: min(m.batch.In+u.in, maxTokens), Out: min(m.batch.Out+u.out, maxTokens),
		Nano: m.batchCost.nano(), Estimated: true, Unpriced: m.quote.Unpriced}
}

// Quote returns the likely maximum usage of the call.
func (m *Meter) Quote() Quote { return m.quote }

// Billable reports whether the request is one for a model, and so costs something once it is sent.
func (m *Meter) Billable() bool { return m.billable }

// UsageEdit returns the change to the decoded request body that makes a stream report its usage, if it needs
// one. The response to the changed request must pass through [HideUsage].
func (m *Meter) UsageEdit() (Edit, bool) { return m.edit, m.edit.Text != "" }

// Respond begins the response. Pass its decoded body to [Meter.Feed].
func (m *Meter) Respond(status int, contentType string) {
	m.status = status
	if m.billable || m.endpoint != free && (strings.Contains(contentType, "json") || strings.HasPrefix(contentType, "text/event-stream")) {
		m.response = &response{arrays: m.billable}
	}
}

// Feed reads the next part of the response body. end is true if the body is complete with it.
func (m *Meter) Feed(b []byte, end bool) {
	if r := m.response; r != nil {
		r.feed(b)
		r.ended = r.ended || end
	}
}

// Quote is the likely maximum usage of a call, computed from its request.
type Quote struct {
	Model   string // empty if the request names none
	In, Out uint64 // tokens
	Nano    uint64 // cost, in billionths of a currency unit

	// Free is true if the endpoint is known to cost nothing, such as a list of models. A quote of zero
	// without Free means that the cost is unknown until the response reports it.
	Free bool
	// Unpriced is true if the model has no price. Nano then comes from the fallback price.
	Unpriced bool
}

// Tokens returns the sum of input and output tokens.
func (q Quote) Tokens() uint64 { return q.In + q.Out }

// Charge is the usage of a call that has ended.
type Charge struct {
	Model   string // as reported by the response, otherwise by the request
	In, Out uint64 // tokens; In includes cache reads and writes
	Nano    uint64 // cost, in billionths of a currency unit

	// Estimated is true if the origin did not report the usage completely, or if a field, tier or fee is unknown.
	Estimated bool
	// Unpriced is true if the model has no price. Nano then comes from the fallback price.
	Unpriced bool
}

// Tokens returns the sum of input and output tokens.
func (c Charge) Tokens() uint64 { return c.In + c.Out }
