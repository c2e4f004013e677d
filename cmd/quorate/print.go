package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"time"
	"unicode"

	"golang.org/x/term"
	eastasian "golang.org/x/text/width"

	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/node/api/text"
)

// Short names for the functions that nearly every command uses.
var say, short = display.Say, display.Short

// printJSON prints v as JSON, indented unless it is too deep. It also escapes non-ASCII control characters, which
// encoding/json leaves as is.
func printJSON(w io.Writer, v any) error {
	b, err := json.Marshal(v)
	if err == nil && !text.TooDeepToIndent(b) {
		b, err = json.MarshalIndent(json.RawMessage(b), "", "  ")
	}
	if err != nil {
		return err
	}
	return say(w, "%s\n", display.JSON(b))
}

// printJSONLine is like printJSON, but prints one line.
func printJSONLine(w io.Writer, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return say(w, "%s\n", display.JSON(b))
}

// asJSON prints v as JSON. If err is not nil, it prints nothing and returns err.
func asJSON(con console, v any, err error) error {
	if err != nil {
		return err
	}
	return printJSON(con.out, v)
}

// printList prints a table with one row per item.
func printList[T any](w io.Writer, header string, items []T, row func(T) []string) error {
	rows := make([][]string, len(items))
	for i, item := range items {
		rows[i] = row(item)
	}
	return table(w, header, rows)
}

// table prints rows as aligned columns under a header. It escapes control characters and ignores
// color codes when measuring width.
func table(w io.Writer, header string, rows [][]string) error {
	rows = append([][]string{strings.Fields(header)}, rows...)
	var widths []int
	for _, r := range rows {
		for i := range r {
			if i == len(widths) {
				widths = append(widths, 0)
			}
			r[i] = display.EscapeLine(r[i])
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
		if _, err := fmt.Fprintln(w, strings.TrimRight(line.String(), " ")); err != nil {
			return err
		}
	}
	return nil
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
	return display.EscapeLine(s)
}

// paint colors s if w is a terminal and NO_COLOR is unset (see no-color.org).
func paint(w io.Writer, color int, s string) string {
	if !isTerminal(w) || os.Getenv("NO_COLOR") != "" {
		return s
	}
	return fmt.Sprintf("\x1b[%dm%s\x1b[0m", color, s)
}

// ANSI color codes for paint.
const (
	red    = 31
	green  = 32
	yellow = 33
	grey   = 90
)

// utcTime formats t as RFC 3339 in UTC.
func utcTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// isTerminal reports whether a standard stream is a terminal.
func isTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// forEach calls the function do for each name. After each success it prints the name, using done as the
// format string.
func forEach(ctx context.Context, con console, names []string, done string, do func(context.Context, string) error) error {
	for _, name := range names {
		if err := do(ctx, name); err != nil {
			return err
		}
		if err := say(con.out, done, name); err != nil {
			return err
		}
	}
	return nil
}

// onePage holds the flags of paginated list commands.
type onePage struct {
	Limit  int    `default:"100" help:"Maximum number of results, from 1 to 1000."`
	Cursor string `help:"Cursor printed by the previous page."`
	JSON   bool   `name:"json" help:"Print JSON."`
}

// printNextCursor prints the cursor for the next page, if there is one.
func printNextCursor(con console, cursor string) {
	if cursor != "" {
		say(con.err, "more: --cursor=%s\n", cursor)
	}
}
