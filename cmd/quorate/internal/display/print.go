// Package display escapes untrusted text for a terminal.
package display

import (
	"fmt"
	"io"
	"regexp"
	"strings"

	"github.com/quorate/quorate/node/api/text"
)

// Lines is a string type whose newlines Say prints as they are, without escaping.
type Lines string

// JSON is encoded JSON. Say escapes it for a terminal in a way that keeps it valid JSON.
type JSON []byte

// Say is like fmt.Fprintf, but escapes control characters in its arguments, which may be untrusted.
func Say(w io.Writer, format string, args ...any) error {
	for i, a := range args {
		switch a := a.(type) {
		case string:
			args[i] = EscapeLine(a)
		case error:
			args[i] = EscapeLines(a.Error())
		case Lines:
			args[i] = EscapeLines(string(a))
		case JSON:
			args[i] = a.escaped()
		}
	}
	_, err := fmt.Fprintf(w, format, args...)
	return err
}

// escaped replaces non-ASCII control characters with JSON escapes.
func (j JSON) escaped() string {
	var out strings.Builder
	for _, c := range string(j) {
		if c >= 0x7f && text.Shown(string(c)) != string(c) {
			fmt.Fprintf(&out, "\\u%04x", c)
		} else {
			out.WriteRune(c)
		}
	}
	return out.String()
}

var colored = regexp.MustCompile("(?s)^(\x1b\\[[0-9]+m)(.*)(\x1b\\[0m)$")

// EscapeLine escapes s for display on one terminal line. If all of s has one ANSI color, the color is kept.
func EscapeLine(s string) string {
	if m := colored.FindStringSubmatch(s); m != nil {
		return m[1] + text.Shown(m[2]) + m[3]
	}
	return text.Shown(s)
}

// EscapeLines escapes each line of a text.
func EscapeLines(s string) string {
	list := strings.Split(s, "\n")
	for i, l := range list {
		list[i] = EscapeLine(l)
	}
	return strings.Join(list, "\n")
}

// Short returns s as one escaped line of at most n characters.
func Short(s string, n int) string {
	return Truncate(EscapeLine(strings.Join(strings.Fields(s), " ")), n)
}

// Truncate returns at most n characters of s. A truncated result ends with an ellipsis.
func Truncate(s string, n int) string {
	if r := []rune(s); len(r) > n {
		return string(r[:n-1]) + "…"
	}
	return s
}

// Reason formats an optional reason as the suffix of a message.
func Reason(reason string) string {
	if reason == "" {
		return ""
	}
	return fmt.Sprintf(": %q", reason)
}
