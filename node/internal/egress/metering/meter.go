package metering

import (
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"slices"
	"strings"
	"time"
)

// unseenOut is the most output in tokens per choice that is charged if the response did not arrive.
const unseenOut = 1 << 12

// Meter determines the quote and the charge of one call. It is not safe for concurrent use.
type Meter struct {
	prices   *Prices
	now      int64
	endpoint endpoint
	billable bool // the call is known to be one for a model
	stores   bool // the endpoint only stores data

	pathModel string
	use       modelUse

	prompt prompt
	quote  Quote
	edit   Edit

	status   int
	response *response // nil unless the body is read

	disconnected bool
	took         time.Duration // 0 until the call has ended
}

// New returns the meter for a call at a time in Unix milliseconds. path holds the decoded segments.
//
// Every POST to a model API is billable, unless its endpoint is known not to be. Without a declared API, a call is
// billable if it names a model at a model's endpoint. Other paths are quoted as free until a call reports usage.
func New(prices *Prices, method string, path []string, now int64) *Meter {
	m := &Meter{prices: prices, now: now}
	m.endpoint, m.pathModel = classify(method, path)
	m.prompt.model = cleanModel(m.pathModel)
	if prices.api == NoAPI {
		m.endpoint = free
	}
	m.stores = m.endpoint == unknown && !slices.Contains(path, "runs") && slices.ContainsFunc(path, func(s string) bool { return slices.Contains(storage[prices.api], s) })
	m.use = m.modelUseOf(method, path)
	m.billable = prices.api != "" && method == "POST" && m.endpoint != free && !m.stores
	if m.endpoint == free || prices.api == "" && !prices.Charged.Load() && !providerPath(path) {
		m.quote = Quote{Charge: Charge{Model: m.prompt.model}, Free: true}
	}
	return m
}

// WantsRequest reports whether the quote depends on the request body. If so, call [Meter.ReadRequest].
func (m *Meter) WantsRequest() bool { return m.billable || m.endpoint != unknown && m.endpoint != free }

// ReadRequest computes the quote from a decoded body. size is its length as sent. A body that cannot be
// read or parsed is quoted by its size; whether it is valid is for the origin to decide.
func (m *Meter) ReadRequest(body io.Reader, contentType string, size int64) {
	if !m.WantsRequest() {
		_, _ = io.Copy(io.Discard, body) // the caller measures the decoded size
		return
	}
	r := &request{}
	if m.endpoint == batch {
		r.item = m.addToBatch
	}
	if strings.HasPrefix(contentType, "multipart/") {
		r.model = formModel(body, contentType)
		r.otherTokens = max(uint64(size)/mediaBytesPerToken, minMediaTokens)
		r.audioMillis = uint64(max(size, 0)) / audioBytesPerMilli
	} else if _, err := io.Copy(r, body); err != nil || !r.complete {
		r.bytes = uint64(max(r.offset, size)) - r.mediaBytes
	}
	if m.quote.Estimated {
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
	m.prompt.background = r.background && m.endpoint == stored
	if m.endpoint == batch { // its requests are in a file
		m.prompt.referred = true
		m.addToBatch(&m.prompt)
		return
	}
	m.quote = m.likely(&m.prompt, likelyOut)
	if m.endpoint == chat && r.complete && r.stream && !r.usageIsOn && !r.routerUsage {
		m.edit = r.askUsage
	}
}

// formModel returns the field "model" of a form, or "".
func formModel(body io.Reader, contentType string) string {
	_, params, _ := mime.ParseMediaType(contentType) // nil if invalid
	form := multipart.NewReader(body, params["boundary"])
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

// output returns the output tokens of a prompt whose choices each have the given number.
func (m *Meter) output(p *prompt, each uint64) uint64 {
	if m.endpoint == embedding || strings.Contains(p.model, "embed") { // also in a batch, or on Bedrock
		return 0
	}
	return min(each*max(p.choices, 1), maxTokens)
}

// likelyInput estimates the input tokens of a prompt.
func (p *prompt) likelyInput() uint64 {
	in := (p.bytes+bytesPerToken-1)/bytesPerToken + p.otherTokens
	if p.referred || p.context != "" {
		in += referredTokens / bytesPerToken
	}
	return max(in, 1)
}

// UsageEdit returns the change to the decoded request body that makes a stream report its usage, if it needs
// one. The response to the changed request must pass through [HideUsage].
func (m *Meter) UsageEdit() (Edit, bool) { return m.edit, m.edit.Text != "" }

// Respond begins the response. Pass its decoded body to [Meter.Feed].
func (m *Meter) Respond(status int, h http.Header) {
	m.status = status
	contentType := h.Get("Content-Type")
	if m.billable || m.endpoint != free && (strings.Contains(contentType, "json") || strings.HasPrefix(contentType, "text/event-stream")) {
		m.response = &response{arrays: m.billable}
		m.response.readHeader(h)
	}
}

// Feed reads the next part of the response body. end is true if the body is complete with it.
func (m *Meter) Feed(b []byte, end bool) {
	if r := m.response; r != nil {
		r.feed(b)
		r.ended = r.ended || end
	}
}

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
