package spreadsheet

import (
	"bufio"
	"io"
	"regexp"
	"slices"
	"strings"
	"sync"
	"unicode"
)

// reinterpreted matches text that a spreadsheet evaluates or converts, or that starts with the escape character.
var reinterpreted = sync.OnceValue(func() *regexp.Regexp {
	const month = `(jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]{0,6}`
	return regexp.MustCompile(`(?i)^(` + strings.Join([]string{
		`[-=+@'#＝＋－＠\s\pZ\pC]`,                                     // a formula or an error value
		`[(\p{Sc}.,]*\p{Nd}[-+\p{Nd}\p{Sc}.,:/%()etz ]*([ap]m?)?$`, // a number, date or time
		`(\d+[-/. ]*)?` + month + `[-/., \d]*\d$`, `\d+[-/. ]*` + month + `$`,
		`(true|false)$`,
	}, "|") + `)`)
})

// Text returns a cell that a spreadsheet keeps as text. If s could be read as a formula, a number, a date or a
// truth value, Text prefixes an apostrophe. Removing one leading apostrophe always restores s.
func Text(s string) string {
	if reinterpreted().MatchString(s) {
		return "'" + s
	}
	return s
}

// Write writes rows as UTF-8 CSV. Unless they are plain ASCII, it starts with a byte order mark, without which
// Excel assumes a legacy encoding.
func Write(w io.Writer, rows [][]string) error {
	nonASCII := func(cell string) bool {
		return strings.ContainsFunc(cell, func(r rune) bool { return r > unicode.MaxASCII })
	}
	out := bufio.NewWriter(w) // keeps the first error for Flush
	if slices.ContainsFunc(rows, func(row []string) bool { return slices.ContainsFunc(row, nonASCII) }) {
		_, _ = out.WriteString("\uFEFF")
	}
	for _, row := range rows {
		cells := slices.Clone(row)
		for i, cell := range cells {
			if strings.ContainsAny(cell, "\",;\t\r\n ") { // encoding/csv does not quote semicolons and tabs, at which LibreOffice also splits
				cells[i] = `"` + strings.ReplaceAll(cell, `"`, `""`) + `"`
			}
		}
		_, _ = out.WriteString(strings.Join(cells, ",") + "\r\n")
	}
	return out.Flush()
}
