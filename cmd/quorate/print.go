package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"time"
	"unicode"

	eastasian "golang.org/x/text/width"

	"github.com/quorate/quorate/node/api/text"
)

// printJSON prints v as indented JSON. It also escapes non-ASCII control characters, which
// encoding/json leaves as is.
func printJSON(w io.Writer, v any) error {
	b, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return say(w, "%s\n", jsonText(b))
}

// asJSON returns err if it is non-nil, and otherwise prints answer as JSON.
func asJSON(con console, answer any, err error) error {
	if err != nil {
		return err
	}
	return printJSON(con.out, answer)
}

// lines is text whose newlines say preserves.
type lines string

// jsonText is JSON that say escapes for a terminal while keeping it valid.
type jsonText []byte

// say is like fmt.Fprintf, but escapes control characters in its arguments, which may be untrusted.
func say(w io.Writer, format string, args ...any) error {
	for i, a := range args {
		switch a := a.(type) {
		case string:
			args[i] = escapeLine(a)
		case error:
			args[i] = escapeLines(a.Error())
		case lines:
			args[i] = escapeLines(string(a))
		case jsonText:
			args[i] = a.shown()
		}
	}
	_, err := fmt.Fprintf(w, format, args...)
	return err
}

// shown replaces non-ASCII control characters with JSON escapes.
func (j jsonText) shown() string {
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

// table prints rows as aligned columns under a header. It escapes control characters and ignores
// color codes when measuring width.
func table(w io.Writer, header string, rows [][]string) {
	rows = append([][]string{strings.Fields(header)}, rows...)
	var widths []int
	for _, r := range rows {
		for i := range r {
			if i == len(widths) {
				widths = append(widths, 0)
			}
			r[i] = escapeLine(r[i])
			widths[i] = max(widths[i], width(r[i]))
		}
	}
	for _, r := range rows {
		var line strings.Builder
		for i, cell := range r {
			line.WriteString(cell)
			if i < len(r)-1 {
				line.WriteString(strings.Repeat(" ", widths[i]-width(cell)+2))
			}
		}
		fmt.Fprintln(w, strings.TrimRight(line.String(), " "))
	}
}

var escape = regexp.MustCompile("\x1b\\[[0-9]*m")

// width returns the number of terminal columns that s occupies.
func width(s string) (n int) {
	for _, r := range escape.ReplaceAllString(s, "") {
		n += cell(r)
	}
	return n
}

func cell(r rune) int {
	if unicode.In(r, unicode.Mn, unicode.Me) {
		return 0 // combining mark
	}
	if k := eastasian.LookupRune(r).Kind(); k == eastasian.EastAsianWide || k == eastasian.EastAsianFullwidth {
		return 2
	}
	return 1
}

var painted = regexp.MustCompile("(?s)^(\x1b\\[[0-9]+m)(.*)(\x1b\\[0m)$")

// escapeLine escapes s for display on one terminal line. It preserves color added by paint.
func escapeLine(s string) string {
	if m := painted.FindStringSubmatch(s); m != nil {
		return m[1] + text.Shown(m[2]) + m[3]
	}
	return text.Shown(s)
}

// escapeLines escapes each line of a text.
func escapeLines(s string) string {
	lines := strings.Split(s, "\n")
	for i, l := range lines {
		lines[i] = escapeLine(l)
	}
	return strings.Join(lines, "\n")
}

func ago(t *time.Time) string {
	if t == nil || t.IsZero() {
		return "-"
	}
	return time.Since(*t).Round(time.Second).String()
}

func dash(s string) string {
	if s == "" {
		return "-"
	}
	return escapeLine(s)
}

// paint colors s if w is a terminal and NO_COLOR is unset (see no-color.org).
func paint(w io.Writer, colour int, s string) string {
	if !isTerminal(w) || os.Getenv("NO_COLOR") != "" {
		return s
	}
	return fmt.Sprintf("\x1b[%dm%s\x1b[0m", colour, s)
}

// ANSI color codes for paint.
const (
	red    = 31
	green  = 32
	yellow = 33
	grey   = 90
)

func short(s string, n int) string {
	s = escapeLine(strings.Join(strings.Fields(s), " "))
	if r := []rune(s); len(r) > n {
		return string(r[:n-1]) + "…"
	}
	return s
}

// second formats t as RFC 3339 in UTC.
func second(t time.Time) string { return t.UTC().Format(time.RFC3339) }
