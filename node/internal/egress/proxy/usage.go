package proxy

import (
	"math"
	"strconv"
	"strings"
)

// usage is the token usage that a model's response reports. The fields in and out exclude tokens read from or
// written to a cache.
type usage struct {
	model                    string
	in, out, cached, written uint64
	nano                     uint64 // cost in billionths of a currency unit, if reported
}

func (u *usage) tokens() uint64 { return u.in + u.out + u.cached + u.written }

// Limits on scanning a response.
const (
	maxUsageBytes = 4 << 10
	maxWordBytes  = 128 // length of a key or model name
	maxTokens     = 1e12
)

// usageScanner extracts usage from a response as it streams through. It looks for a "usage" object at the top
// level, or under "message" or "response". A stream reports cumulative usage several times, so the scanner
// keeps the largest values.
type usageScanner struct {
	stream bool // the response is server-sent events, so the state is reset at each line
	usage  usage

	depth   int
	text    bool // inside a string
	escaped bool
	value   bool // the next string is a value
	word    []byte
	keys    [3]string // current key at each depth
	take    []byte    // usage object being captured; nil if none
	until   int       // depth at which the captured object ends
	spare   []byte    // buffer reused for the next capture
}

func (r *usageScanner) feed(b []byte) {
	for _, c := range b {
		if r.take != nil {
			if r.take = append(r.take, c); len(r.take) > maxUsageBytes {
				r.take = nil
			}
		}
		switch {
		case r.stream && c == '\n':
			*r = usageScanner{stream: true, usage: r.usage, word: r.word[:0], spare: r.spare}
		case r.text:
			r.within(c)
		case c == '"':
			r.text, r.word = r.depth > 0, r.word[:0]
		case c == ':':
			if r.value = true; r.depth < len(r.keys) {
				r.keys[r.depth] = string(r.word)
			}
		case c == ',':
			r.value = false
		case c == '{' || c == '[':
			if r.take == nil && c == '{' && r.value && r.at("usage", "usageMetadata") {
				r.take, r.until = append(r.spare[:0], c), r.depth
			}
			r.depth++
			r.value = false
		case c == '}' || c == ']':
			r.depth = max(r.depth-1, 0)
			if r.value = false; r.take != nil && r.depth == r.until {
				r.usage.add(r.take)
				r.take, r.spare = nil, r.take
			}
		}
	}
}

// within consumes one byte of a JSON string.
func (r *usageScanner) within(c byte) {
	switch {
	case r.escaped:
		r.escaped = false
	case c == '\\':
		r.escaped = true
	case c == '"':
		r.text = false
		if r.value && r.at("model", "modelVersion") {
			r.usage.model = string(r.word)
		}
		return
	}
	if len(r.word) < maxWordBytes {
		r.word = append(r.word, c)
	}
}

// at reports whether the current value has key a or b, at a position where usage is expected.
func (r *usageScanner) at(a, b string) bool {
	if r.depth != 1 && (r.depth != 2 || r.keys[1] != "message" && r.keys[1] != "response") {
		return false
	}
	return r.keys[r.depth] == a || r.keys[r.depth] == b
}

// usageCounts holds the counts of one usage object, normalized across providers. If several JSON fields
// report the same count, the largest value is kept.
type usageCounts struct{ in, out, thoughts, within, cached, written, nano uint64 }

// add merges the counts from the JSON usage object b into u. A count may be a number or a quoted number. add
// avoids encoding/json, which would grow the stacks of thousands of streaming goroutines.
func (u *usage) add(b []byte) {
	var s usageCounts
	var last, key, parent []byte
	for depth := 0; len(b) > 0; {
		sign, text, rest := nextToken(b)
		b = rest
		switch sign {
		case ':':
			key = last
		case ',':
			key = nil
		case '{', '[':
			if depth++; depth == 2 {
				parent = key
			}
			key = nil
		case '}', ']':
			if depth--; depth == 1 {
				parent = nil
			}
			key = nil
		case 0:
			if last = text; len(key) == 0 || len(text) == 0 || text[0] < '0' || text[0] > '9' {
				continue
			}
			if x, err := strconv.ParseFloat(string(text), 64); err == nil {
				s.take(string(parent), string(key), x)
			}
		}
	}
	u.in = max(u.in, s.in-min(s.within, s.in)) // these providers include cached tokens in the input count
	u.out = max(u.out, s.out+s.thoughts)
	u.cached = max(u.cached, s.within, s.cached)
	u.written = max(u.written, s.written)
	u.nano = max(u.nano, s.nano)
}

// delimiters are the JSON delimiters and whitespace.
const delimiters = "{}[]:, \t\r\n"

// nextToken returns the first JSON token of b, as sign if it is a delimiter and as text otherwise.
func nextToken(b []byte) (sign byte, text, rest []byte) {
	end := 1
	switch {
	case strings.IndexByte(delimiters, b[0]) >= 0:
		return b[0], nil, b[1:]
	case b[0] == '"':
		for ; end < len(b) && b[end] != '"'; end++ {
			if b[end] == '\\' {
				end++
			}
		}
		end = min(end, len(b))
		return 0, b[1:end], b[min(end+1, len(b)):]
	}
	for end < len(b) && strings.IndexByte(delimiters, b[end]) < 0 {
		end++
	}
	return 0, b[:end], b[end:]
}

func (s *usageCounts) take(parent, key string, x float64) {
	var n *uint64
	switch parent {
	case "":
		switch key {
		case "input_tokens", "prompt_tokens", "promptTokenCount":
			n = &s.in
		case "output_tokens", "completion_tokens", "candidatesTokenCount":
			n = &s.out
		case "thoughtsTokenCount":
			n = &s.thoughts
		case "cache_read_input_tokens":
			n = &s.cached
		case "cache_creation_input_tokens":
			n = &s.written
		case "cachedContentTokenCount":
			n = &s.within
		case "cost":
			n, x = &s.nano, x*1e9
		}
	case "input_tokens_details", "prompt_tokens_details":
		if key == "cached_tokens" {
			n = &s.within
		}
	}
	if n != nil && x <= maxTokens { // ignore implausible values
		*n = max(*n, uint64(math.Round(x)))
	}
}
