package eval

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

const (
	delimiters   = ",\t;|"
	maxTitleRows = 20 // rows above the header
	maxColumns   = 16_384
)

// separatorLine is the first line with which Excel is told the delimiter.
var separatorLine = regexp.MustCompile(`\A"?(?i:sep)=([\t -~])"?[ ,;]*\n`)

// table scans delimited text. Unlike encoding/csv it accepts a quote inside an unquoted cell, as
// spreadsheets do, but still rejects a quoted cell that is never closed.
type table struct {
	rest      string
	delimiter byte
	line      int // of the start of rest
}

// tableRecords calls fn for each row of a CSV or TSV file. known recognizes the column names of a header.
func tableRecords(s string, known func(string) bool, fn func(*record) error) error {
	s = strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(strings.TrimRight(s, "\x1a"))
	t, candidates := table{rest: s, line: 1}, delimiters
	if m := separatorLine.FindStringSubmatch(s); m != nil {
		t.rest, t.line, candidates = s[len(m[0]):], 2, m[1]
	}
	header, err := t.findHeader(candidates, known)
	if err != nil {
		return err
	}
	for t.rest != "" {
		line := t.line
		row, err := t.row()
		if err != nil {
			return err
		}
		if len(row) == 0 || len(row) > 1 && slices.Equal(trimmed(row), header) { // files that were joined repeat the header
			continue
		}
		x := &record{source: fmt.Sprint("line ", line), semicolon: t.delimiter == ';'}
		if x.fields, err = rowFields(header, row); err != nil {
			return fmt.Errorf("line %d: %w", line, err)
		}
		if err := fn(x); err != nil {
			return err
		}
	}
	return nil
}

// findHeader chooses the delimiter, and returns the header. That is the first row with a known column
// among several or, failing that, the first row.
func (t *table) findHeader(candidates string, known func(string) bool) (header []string, err error) {
	start, best := *t, 0
	for i := range len(candidates) {
		try := start
		try.delimiter = candidates[i]
		for seen := 0; seen <= maxTitleRows && try.rest != ""; {
			row, e := try.row()
			if e != nil {
				if i == 0 {
					err = e
				}
				break
			} else if len(row) == 0 {
				continue
			}
			row, seen = trimmed(row), seen+1
			rank := len(row)
			if len(row) > 1 && slices.ContainsFunc(row, known) {
				rank += (2 + maxTitleRows - seen) * maxColumns
			} else if seen > 1 {
				continue
			}
			if rank > best {
				*t, header, best = try, row, rank
			}
		}
	}
	if header == nil {
		t.rest = ""
		return nil, err
	}
	seen := map[string]bool{}
	for _, name := range header {
		if seen[name] {
			return nil, fmt.Errorf("the header has the column %q twice; rename one", name)
		}
		seen[name] = name != ""
	}
	return header, nil
}

func trimmed(row []string) []string {
	out := make([]string, len(row))
	for i, cell := range row {
		out[i] = strings.Trim(cell, " \t\u00a0\ufeff")
	}
	return out
}

// rowFields names the cells of a row. An unnamed first column is a row number, as pandas and R write it.
func rowFields(header, row []string) (object, error) {
	for i, cell := range row {
		if i > 0 && strings.TrimSpace(cell) != "" && (i >= len(header) || header[i] == "") {
			return nil, fmt.Errorf("column %d has the value %.40q but no name in the header; put a cell that contains the delimiter in quotes", i+1, cell)
		}
	}
	fields := make(object, len(header))
	for i, name := range header {
		if cell := ""; name != "" {
			if i < len(row) {
				cell = row[i]
			}
			fields[name] = encode(cell)
		}
	}
	return fields, nil
}

// row returns the next row without its trailing blank cells.
func (t *table) row() (cells []string, err error) {
	for {
		cell, err := t.cell()
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", t.line, err)
		}
		if cells = append(cells, cell); len(cells) > maxColumns {
			return nil, fmt.Errorf("line %d: more than %d columns", t.line, maxColumns)
		}
		if t.rest == "" {
			break
		}
		end := t.rest[0] == '\n'
		if t.rest = t.rest[1:]; end {
			t.line++
			break
		}
	}
	for len(cells) > 0 && strings.TrimSpace(cells[len(cells)-1]) == "" {
		cells = cells[:len(cells)-1]
	}
	return cells, nil
}

// forcedText is the formula with which exports keep a spreadsheet from reading 007 as 7.
var forcedText = regexp.MustCompile(`^="([^"]*)"$`)

// cell returns the next cell, and leaves its delimiter or newline unread. Spaces belong to a cell only
// within quotes.
func (t *table) cell() (string, error) {
	padding := strings.Trim(" ", string(t.delimiter))
	rest := strings.TrimLeft(t.rest, padding)
	if !strings.HasPrefix(rest, `"`) {
		end := strings.IndexAny(rest, string(t.delimiter)+"\n")
		if end < 0 {
			end = len(rest)
		}
		t.rest = rest[end:]
		return forcedText.ReplaceAllString(strings.TrimRight(rest[:end], " "), "$1"), nil
	}
	end := 1
	for {
		n := strings.IndexByte(rest[end:], '"')
		if n < 0 {
			return "", errors.New("a quoted cell is not closed")
		}
		if end += n + 1; !strings.HasPrefix(rest[end:], `"`) {
			break
		}
		end++
	}
	if t.rest = strings.TrimLeft(rest[end:], padding); t.rest != "" && t.rest[0] != t.delimiter && t.rest[0] != '\n' {
		return "", errors.New(`text follows a closing quote; write a quote inside a quoted cell as ""`)
	}
	t.line += strings.Count(rest[:end], "\n")
	return forcedText.ReplaceAllString(strings.ReplaceAll(rest[1:end-1], `""`, `"`), "$1"), nil
}
