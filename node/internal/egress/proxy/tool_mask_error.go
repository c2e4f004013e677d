package proxy

// The proxy stores no part of a tool's response. But a handler fails with a tool's error, or saves it in a step, and so
// it reaches the audit log and the console. The proxy therefore masks the call's masked arguments in an error before the
// caller gets it. A result is never changed, because the caller's work depends on it.

import (
	"bytes"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/quorate/quorate/node/internal/egress/mcpwire"
)

// A short value may equal a part of the error by chance, and handlers depend on codes such as card_declined.
const (
	minEmbeddedBytes = 6 // from this length, a value is masked inside a longer word too
	minMemberBytes   = 3 // a shorter member of a masked object or array, such as a month, is not masked
)

// maskedValues is the set of the strings and numbers in a call's masked arguments, in the forms that an error may quote.
type maskedValues map[string]bool

func (m *maskedValues) add(value any) { m.addFrom(value, 1) }

// addFrom adds the strings and numbers of at least minBytes.
func (m *maskedValues) addFrom(value any, minBytes int) {
	switch value := value.(type) {
	case []any:
		for _, item := range value {
			m.addFrom(item, minMemberBytes)
		}
	case map[string]any:
		for _, member := range value {
			m.addFrom(member, minMemberBytes)
		}
	case json.Number:
		m.addFrom(value.String(), minBytes)
	case string:
		if len(value) < minBytes {
			return
		}
		if *m == nil {
			*m = maskedValues{}
		}
		(*m)[value] = true
		(*m)[url.QueryEscape(value)] = true
		inJSON, _ := json.Marshal(value) // a string always encodes
		for _, quoted := range []string{string(inJSON), strconv.Quote(value), strconv.QuoteToASCII(value)} {
			(*m)[quoted[1:len(quoted)-1]] = true
		}
	}
}

// masker returns a function that masks the values in a text.
func (m maskedValues) masker() func(string) string {
	var pairs []string
	longestFirst := func(a, b string) int { return len(b) - len(a) }
	for _, value := range slices.SortedFunc(maps.Keys(m), longestFirst) {
		if len(value) >= minEmbeddedBytes || strings.ContainsFunc(value, isNotInWord) {
			pairs = append(pairs, value, maskedValue)
		}
	}
	replacer := strings.NewReplacer(pairs...)
	mask := func(text string) string { return m.maskWords(replacer.Replace(text)) }
	return func(text string) string {
		masked := mask(text)
		if masked != text && isJSONContainer(text) && !json.Valid([]byte(masked)) {
			return replacer.Replace(maskScalars(text, mask)) // a value that is JSON itself spans several scalars
		}
		return masked
	}
}

func isJSONContainer(text string) bool {
	return strings.IndexAny(strings.TrimSpace(text), "{[") == 0 && json.Valid([]byte(text))
}

var jsonScalar = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|-?\d[\d.eE+-]*`)

// maskScalars masks the strings and numbers of valid JSON, so that a handler can still parse it. A masked number becomes a string.
func maskScalars(text string, mask func(string) string) string {
	return jsonScalar.ReplaceAllStringFunc(text, func(token string) string {
		value := token
		_ = json.Unmarshal([]byte(token), &value) // a number keeps its text
		masked := mask(value)
		if masked == value {
			return token
		}
		quoted, _ := json.Marshal(masked) // a string always encodes
		return string(quoted)
	})
}

func isNotInWord(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) && r != '_' }

// maskWords masks the short values that are whole words of a text.
func (m maskedValues) maskWords(text string) string {
	var out strings.Builder
	start := 0
	endWord := func(end int) {
		if word := text[start:end]; len(word) < minEmbeddedBytes && m[word] {
			out.WriteString(maskedValue)
		} else {
			out.WriteString(word)
		}
		start = end
	}
	inWord := false
	for i, r := range text {
		if inWord == isNotInWord(r) {
			endWord(i)
			inWord = !inWord
		}
	}
	endWord(len(text))
	return out.String()
}

// maskEvent returns a whole event of the call's response.
func (m maskedValues) maskEvent(event mcpwire.Event) mcpwire.Event {
	data, _ := event.Field("data")
	if masked, changed := mcpwire.EditError(data, m.masker()); changed {
		return event.With("data", masked)
	}
	return event
}

// maskBody returns the body of a response that is not relayed event by event.
func (m maskedValues) maskBody(r *http.Response, body io.Reader) (io.Reader, error) {
	head, err := io.ReadAll(io.LimitReader(body, mcpwire.MaxEventBytes))
	mask := m.masker()
	masked, changed := mcpwire.EditError(head, mask)
	if !changed && r.StatusCode/100 != 2 && !isRPC(head) { // clients quote such a body in their error
		masked = []byte(mask(string(head)))
	}
	if len(masked) != len(head) {
		forgetLength(r)
	}
	return io.MultiReader(bytes.NewReader(masked), body), err
}

func isRPC(body []byte) bool {
	var watcher mcpwire.Watcher
	return watcher.Feed(body) != mcpwire.Unanswered && watcher.Report().IsRPC
}
