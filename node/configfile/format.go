package configfile

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf16"

	"github.com/quorate/quorate/node/api/text"
)

// Format returns JSON objects as a YAML stream that [Parse] reads back unchanged. The text has no control
// characters other than newlines, so it is safe for a terminal.
func Format(objects []json.RawMessage) []byte {
	var out []byte
	for i, object := range objects {
		if i > 0 {
			out = append(out, "---\n"...)
		}
		var doc []byte
		for _, c := range children(object) {
			doc = append(doc, FormatField(c.key, c.value)...)
		}
		// JSON is also YAML, and has neither YAML's size limit nor its rounding of long numbers.
		if back, err := Parse("", doc); err != nil || len(back) != 1 || !text.Same(back[0].Object, object) {
			var b bytes.Buffer
			if text.TooDeepToIndent(object) || json.Indent(&b, object, "", "  ") != nil {
				b.Write(object)
			}
			doc = []byte(escapeHidden(strings.TrimSpace(b.String())) + "\n")
		}
		out = append(out, doc...)
	}
	return out
}

// FormatField returns one field of an object as lines of YAML.
func FormatField(name string, value json.RawMessage) string { return entry(scalar(name)+":", value, 0) }

// maxBlockDepth is the nesting depth from which values are written as JSON, which needs no indentation.
const maxBlockDepth = 16

// entry formats a value after its key or dash.
func entry(head string, value json.RawMessage, depth int) string {
	var s string
	if value[0] == '"' && json.Unmarshal(value, &s) == nil {
		if fitsBlock(s) {
			return head + " |\n" + indent(s)
		}
		return head + " " + scalar(s) + "\n"
	}
	list := children(value)
	if len(list) == 0 || depth == maxBlockDepth {
		var b bytes.Buffer
		_ = json.Compact(&b, value) // the value is valid JSON
		return head + " " + escapeHidden(b.String()) + "\n"
	}
	var body strings.Builder
	for _, c := range list {
		if value[0] == '[' {
			body.WriteString(entry("-", c.value, depth+1))
		} else {
			body.WriteString(entry(scalar(c.key)+":", c.value, depth+1))
		}
	}
	if head == "-" {
		return "-" + indent(body.String())[1:]
	}
	return head + "\n" + indent(body.String())
}

func indent(s string) string {
	var b strings.Builder
	for line := range strings.Lines(s) {
		if line != "\n" {
			b.WriteString("  ")
		}
		b.WriteString(line)
	}
	return b.String()
}

// fitsBlock reports whether s can be written as a literal block without indicators.
func fitsBlock(s string) bool {
	return strings.HasSuffix(s, "\n") && !strings.HasSuffix(s, "\n\n") && s[0] != ' ' && s[0] != '\n' &&
		!strings.Contains(s, " \n") && escapeHidden(s) == s
}

var (
	plain    = regexp.MustCompile(`^[A-Za-z_/](?:[\w./@*=<>()-]| [\w/*=<>(]|:[\w/*])*$`)
	reserved = regexp.MustCompile(`^(?i:true|false|null|yes|no|on|off|y|n)$`)
)

// scalar returns a string on one line, in quotes unless every YAML reader takes it as text.
func scalar(s string) string {
	if plain.MatchString(s) && !reserved.MatchString(s) {
		return s
	}
	return quote(s)
}

// quote returns s as a JSON string.
func quote(s string) string {
	var b strings.Builder
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	_ = e.Encode(s) // a string always has an encoding
	return escapeHidden(strings.TrimSuffix(b.String(), "\n"))
}

// escapeHidden replaces control characters other than newlines with JSON escapes.
func escapeHidden(s string) string {
	var b strings.Builder
	for _, c := range s {
		if c == '\n' || c >= ' ' && c < 0x7f || c > 0x7f && c != '\ufeff' && text.Shown(string(c)) == string(c) {
			b.WriteRune(c)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, c) {
			fmt.Fprintf(&b, `\u%04x`, unit)
		}
	}
	return b.String()
}
