package metering

import (
	"bytes"
	"slices"
)

type framing uint8

const (
	undecided framing = iota
	plainJSON         // one value, or one per line
	events            // server-sent events
	frames            // AWS event stream
)

// response reads a response body. It implements visitor. A chunk is one JSON document of the body: all of
// it, an event, or an element of Gemini's array.
type response struct {
	scanner
	usage     usageReader
	grounding grounding

	refusals    refusals // of the attempts before a fallback
	lastRefusal refusals

	framing framing
	arrays  bool // a top-level array is a stream of chunks
	outer   int  // 1 inside such an array
	column  int  // position in the current line of an event stream, up to the length of dataField
	skip    bool // the current line is not data
	afterCR bool
	frame   []byte // the unfinished frame
	lines   bool   // the body is a stream with one chunk per line

	model, id string
	pending   bool // the status says that generation continues
	size      uint64
	textBytes uint64 // of generated text
	textParts uint64 // each has at least one token
	searches  int    // OpenAI's web searches in the current chunk, without visits to pages
	chunks    int    // without pings
	usageAt   int    // the chunk with the last usage object, or 0
	failed    bool   // a chunk is an error

	requestFault bool // the error blames the request

	reported bool // a usage object that may be the last one has ended
	certain  bool // it is the last one, or a finish reason has arrived
	ended    bool // the body has ended without an error
}

// final reports whether the usage covers the whole call.
func (r *response) final() bool {
	return r.reported && !r.pending && (r.certain || r.ended && r.depth == 0 && !r.failed)
}

// streamed reports whether the body arrives while it is generated.
func (r *response) streamed() bool { return r.framing > plainJSON || r.outer > 0 || r.lines }

func (r *response) feed(b []byte) {
	r.size += uint64(len(b))
	if r.framing == undecided {
		b = bytes.TrimLeft(b, " \t\r\n\ufeff\ufffd") // U+FFFD matches the bytes of a split byte-order mark
		if len(b) == 0 {
			return
		}
		if r.framing = events; b[0] == '{' || b[0] == '[' {
			r.framing = plainJSON
		} else if b[0] == 0 { // the high byte of a frame's length
			r.framing = frames
		}
	}
	switch r.framing {
	case plainJSON:
		r.write(b, r)
	case frames:
		r.feedFrames(b)
	default:
		for len(b) > 0 {
			b = b[r.feedLine(b):]
		}
	}
}

const dataField = "data:"

// feedLine consumes a part of one line of an event stream, and returns its length.
func (r *response) feedLine(b []byte) int {
	c, afterCR := b[0], r.afterCR
	r.afterCR = c == '\r'
	switch {
	case c == '\n' && afterCR:
		return 1
	case c == '\n' || c == '\r':
		if r.column == 0 || r.state == inString { // the event has ended, or is not JSON
			r.reset()
			r.usage.depth = 0
		}
		r.column, r.skip = 0, false
		return 1
	case r.column < len(dataField):
		r.skip = r.skip || c != dataField[r.column]
		r.column++
		return 1
	}
	b, _, _ = bytes.Cut(b, []byte("\n"))
	b, _, _ = bytes.Cut(b, []byte("\r"))
	if !r.skip {
		r.write(b, r)
	}
	return len(b)
}

// atResult reports whether the scanner is directly inside a chunk, or inside the result that an event wraps.
func (r *response) atResult() bool {
	k := r.keyAt(r.depth)
	return r.depth == r.outer+1 || r.depth == r.outer+2 && (k.is("message") || k.is("response") || k.is("interaction"))
}

func (r *response) open(s *scanner, object bool) {
	switch {
	case r.usage.depth > 0:
		r.usage.open(s)
	case s.depth == 0 && !object && r.arrays && r.framing == plainJSON:
		r.outer = 1
	case s.depth == r.outer:
		r.searches = 0
		if object {
			r.chunks++
		}
	case object && (s.key.is("usage") || s.key.is("usageMetadata") || s.key.is(bedrockMetrics)) && r.atResult():
		r.usage.depth = s.depth + 1
	case s.key.is("groundingChunks"): // Google's search or maps
		r.usage.unknown = true
	case s.key.is("error") && r.atResult():
		r.failed = true
	}
}

func (r *response) close(s *scanner) {
	switch {
	case r.usage.depth == 0:
		if r.searches > 0 && s.keyAt(s.depth).is("output") {
			r.usage.counts[searches] = uint64(r.searches)
		}
	case s.depth > r.usage.depth:
		r.usage.close(s)
	default:
		r.usage.depth = 0
		wrapper := s.keyAt(s.depth - 1)
		if wrapper.is("message") && r.streamed() { // Anthropic's message_start
			return
		}
		r.reported, r.usageAt = true, r.chunks
		r.certain = r.certain || !r.streamed() || wrapper.is("response") || wrapper.is("interaction") || s.keyAt(s.depth).is(bedrockMetrics)
	}
}

func (r *response) value(s *scanner) {
	t := &s.token
	if r.usage.depth > 0 {
		r.usage.value(s)
		return
	}
	r.readFailure(s)
	r.readRefusal(s)
	if !t.quoted || t.size() == 0 {
		if s.depth == 1 {
			r.literal(s)
		}
		return
	}
	if parent := s.keyAt(2); parent.is("serviceTier") || parent.is("performanceConfig") { // Bedrock wraps them in objects
		r.usage.setting(string(parent.text()), t)
	}
	switch string(s.key.text()) {
	case "content", "text", "delta", "arguments", "partial_json", "thinking", "reasoning", "reasoning_content", "refusal", "completion", "response", "generation":
		if r.generated(s) {
			r.textBytes += t.size()
			r.textParts++
			r.reported = r.reported && (r.usageAt == 0 || r.usageAt == r.chunks) // earlier usage omits this text
		}
	case "finish_reason", "finishReason", "stop_reason", "stopReason":
		r.certain = true
	case "":
		r.grounding.read(s)
		r.usage.unknown = r.usage.unknown || s.keyAt(s.depth).is("webSearchQueries") // Google's free allowance may cover it
	case "type":
		r.grounding.read(s)
		r.usage.unknown = r.usage.unknown || slices.Contains(paidTools, string(t.text()))
		r.certain = r.certain || t.is("message_stop")
		if t.is("web_search_call") && s.keyAt(s.depth-1).is("output") {
			r.searches++
		} else if s.keyAt(s.depth).is("action") && (t.is("open_page") || t.is("find_in_page") || t.is("find")) {
			r.searches--
		} else if t.is("ping") {
			r.chunks--
		}
	default:
		if r.atResult() {
			r.describe(s)
		}
	}
}

// ollamaCounts are members of the last chunk, not of a usage object.
var ollamaCounts = map[string]count{"prompt_eval_count": promptTokens, "eval_count": outputTokens}

// literal reads a number or a literal directly inside a chunk.
func (r *response) literal(s *scanner) {
	switch c, t := ollamaCounts[string(s.key.text())], &s.token; {
	case c != unknownCount:
		r.usage.add(&r.usage.counts, c, t)
		r.reported = true
	case s.key.is("done") && t.is("false"):
		r.lines = true
	case s.key.is("done"), s.key.size == 0 && t.is("DONE"):
		r.certain = true
	case bytes.Contains(s.key.text(), []byte("eval_")) && bytes.HasSuffix(s.key.text(), []byte("_count")):
		r.usage.add(&r.usage.counts, unknownCount, t)
	}
}

// paidTools are the types of the output items that are billed beside the tokens.
var paidTools = []string{"image_generation_call", "file_search_call", "code_interpreter_call", "google_search_call", "google_maps_call",
	"container_reference", "container_auto", "code_execution_tool_result", "bash_code_execution_tool_result"}

// generated reports whether a text is new output. The events of the Responses API repeat it when it is complete.
func (r *response) generated(s *scanner) bool {
	top := s.keyAt(r.outer + 2)
	return r.framing != events || s.key.is("delta") || s.key.is("completion") || top.is("delta") || top.is("choices") || top.is("candidates")
}

// describe reads a string that is a member of the result.
func (r *response) describe(s *scanner) {
	switch t := &s.token; string(s.key.text()) {
	case "model", "modelVersion":
		if !t.is(r.model) {
			r.model = cleanModel(string(t.text()))
		}
	case "id":
		if r.id == "" && len(t.raw) < maxTokenBytes {
			r.id = string(t.text())
		}
	case "status":
		r.pending = t.is("queued") || t.is("in_progress")
	case "amazon-bedrock-guardrailAction":
		r.usage.unknown = true
	default:
		r.usage.setting(string(s.key.text()), t)
	}
}
