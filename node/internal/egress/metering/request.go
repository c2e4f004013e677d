package metering

import (
	"bytes"
	"strings"
)

// Assumptions about input whose tokens cannot be counted.
const (
	bytesPerToken      = 4       // of typical text
	mediaBytesPerToken = 256     // of an inline image, sound or document in base64
	minMediaTokens     = 1600    // of one such item
	referredTokens     = 1 << 15 // of input that the request only refers to
	audioBytesPerMilli = 16      // of an uploaded recording, as at 128 kbit/s
	maxChoices         = 1 << 10
)

// prompt describes one request for a model. A batch has many.
type prompt struct {
	model       string
	tier        string // requested service tier
	bytes       uint64 // size without inline media
	otherTokens uint64 // of inline media and stored context
	audioMillis uint64 // likely length of an uploaded recording
	limit       uint64 // output tokens per choice; zero if the request sets none
	choices     uint64
	context     string // ID of the stored input that it continues, until its size is known
	webSearch   bool   // it has web_search_options
	referred    bool   // it refers to input, or lets the provider fetch some
	guardrail   bool   // Bedrock bills it separately
	background  bool
}

// Edit replaces the bytes from From up to To of a request body with Text.
type Edit struct {
	From, To int64
	Text     string
}

// request reads a request body. It implements visitor.
type request struct {
	scanner
	prompt
	item func(*prompt) // receives each request of a batch; nil for other calls

	base       int   // depth of the current prompt's object; zero outside one
	from       int64 // offset of that object
	mediaBytes uint64
	complete   bool // the top-level object has ended
	stream     bool

	askUsage    Edit // turns stream_options.include_usage on
	usageIsOn   bool
	routerUsage bool // the caller asks for usage with OpenRouter's usage.include
}

func (r *request) Write(b []byte) (int, error) {
	r.write(b, r)
	return len(b), nil
}

func (r *request) open(s *scanner, object bool) {
	if r.base == 0 {
		if object && (r.item == nil && s.depth == 0 && !r.complete || r.item != nil && (s.key.is("params") || s.key.is("request") || s.key.is("body"))) {
			r.base, r.from = s.depth+1, s.offset
		}
		return
	}
	if s.depth == r.base+2 && s.keyAt(r.base+1).is("tools") { // Gemini names a tool by its key
		switch string(s.key.text()) {
		case "googleSearch", "google_search", "googleSearchRetrieval", "googleMaps", "urlContext", "url_context", "codeExecution", "code_execution", "fileSearch", "file_search", "retrieval":
			r.referred = true
		}
	}
	if s.depth != r.base {
		return
	}
	switch string(s.key.text()) {
	case "prompt": // a stored prompt, or several prompts
		r.referred = r.referred || object
	case "web_search_options":
		r.referred, r.webSearch = true, true
	case "guardrailConfig":
		r.guardrail = true
	case "conversation", "mcp_servers", "container", "thread":
		r.referred = true
	case "stream_options":
		r.usageIsOn, r.askUsage = false, Edit{s.offset + 1, s.offset + 1, `"include_usage":true,`}
	}
}

func (r *request) close(s *scanner) {
	if s.keyFrom < r.askUsage.From { // no member follows the edit
		r.askUsage.Text = strings.TrimSuffix(r.askUsage.Text, ",")
	}
	if s.depth != r.base {
		return
	}
	r.bytes = uint64(s.offset+1-r.from) - r.mediaBytes
	if r.base = 0; r.item != nil {
		r.item(&r.prompt)
		r.prompt, r.mediaBytes = prompt{}, 0
		return
	}
	if r.complete = true; r.askUsage.Text == "" {
		r.askUsage = Edit{s.offset, s.offset, `,"stream_options":{"include_usage":true}`}
	}
}

func (r *request) value(s *scanner) {
	if r.base == 0 {
		return
	}
	switch parent := s.keyAt(r.base + 1); {
	case s.depth == r.base:
		r.parameter(s)
	case s.depth == r.base+1 && (parent.is("generationConfig") || parent.is("generation_config") || parent.is("inferenceConfig") || parent.is("options")):
		r.outputLimit(s)
	case parent.is("serviceTier"):
		r.tier = tierOf(&s.token)
	case parent.is("usage") && s.key.is("include"):
		r.routerUsage = s.token.is("true")
	case s.depth == r.base+1 && parent.is("stream_options") && s.key.is("include_usage"):
		r.usageIsOn, r.askUsage = s.token.is("true"), Edit{s.token.from, s.token.to, "true"}
	case parent.is("conversation") && s.key.is("id"):
		r.context = string(s.token.text())
	case s.depth == r.base+2 && parent.is("tools") && s.key.is("type"):
		r.referred = r.referred || !s.token.is("function") && !s.token.is("custom")
	case s.token.quoted:
		r.content(s)
	}
}

// parameter reads a top-level value of a prompt. If a key is repeated, the last value wins, as in the
// providers' parsers.
func (r *request) parameter(s *scanner) {
	t := &s.token
	switch string(s.key.text()) {
	case "model":
		if t.quoted {
			r.model = cleanModel(string(t.text()))
		}
	case "stream":
		r.stream = t.is("true")
	case "background":
		r.background = t.is("true")
	case "stream_options":
		if t.null() {
			r.usageIsOn, r.askUsage = false, Edit{t.from, t.to, `{"include_usage":true}`}
		}
	case "service_tier", "serviceTier", "speed":
		if tier := tierOf(t); t.quoted && tier != "" && tier != tierBatch {
			r.tier = tier
		}
	case "previous_response_id", "previous_interaction_id", "conversation", "cachedContent", "cached_content":
		if t.quoted {
			r.context = string(t.text())
		}
	case "container", "agent":
		r.referred = r.referred || !t.null()
	default:
		r.outputLimit(s)
	}
}

func (r *request) outputLimit(s *scanner) {
	switch string(s.key.text()) {
	case "max_tokens", "max_completion_tokens", "max_output_tokens", "maxOutputTokens", "max_tokens_to_sample", "maxTokens", "max_gen_len", "num_predict":
		n, _ := s.token.number(1, maxTokens) // an invalid limit is no limit
		r.limit = max(r.limit, n)
	case "n", "best_of", "candidateCount", "candidate_count":
		n, _ := s.token.number(1, maxChoices) // the origin rejects an invalid number
		r.choices = max(r.choices, n)
	}
}

// content reads a string inside the messages.
func (r *request) content(s *scanner) {
	parent, inline := s.keyAt(s.depth), false
	switch string(s.key.text()) {
	case "file_id", "file_url", "fileUri", "file_uri", "uri":
		r.referred = true
	case "type":
		r.referred = r.referred || s.token.is("item_reference")
	case "url", "image_url":
		if s.key.is("image_url") || parent.is("image_url") || parent.is("source") {
			inline = bytes.HasPrefix(s.token.raw, []byte("data:"))
			r.referred = r.referred || !inline
		}
	case "file_data", "bytes":
		inline = true
	case "":
		inline = parent.is("images")
	case "data":
		inline = len(s.token.raw) == maxTokenBytes && bytes.IndexByte(s.token.raw, ' ') < 0 ||
			parent.is("inlineData") || parent.is("inline_data") || parent.is("input_audio")
	}
	if inline {
		r.mediaBytes += s.token.size()
		r.otherTokens += max(s.token.size()/mediaBytesPerToken, minMediaTokens)
	}
}

// tierOf returns the service tier that a token names, or "" for the standard tier.
func tierOf(t *token) string {
	tier := strings.TrimPrefix(strings.TrimPrefix(strings.ToLower(string(t.text())), "on_demand_"), "service_tier_")
	switch tier {
	case "null", "auto", "default", "standard", "standard_only", "on_demand", "unspecified", "traffic_type_unspecified":
		return ""
	}
	return tier
}
