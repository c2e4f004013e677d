package manual

import (
	"io/fs"
	"regexp"
	"strings"
	"unicode/utf8"
)

// Topic renders a documentation page, a section of one or the description of an error code as plain
// text, wrapped at width columns.
func Topic(pages fs.FS, name string, width int) (text string, found bool) {
	if page := lookup(pages, name); page != "" {
		return render(page, width), true
	}
	r := renderer{width: width}
	for row := range strings.Lines(source(pages, "errors")) {
		switch {
		case !strings.HasPrefix(row, "|"):
			r.header = nil
		case r.header == nil:
			r.header = cells(row)
		case strings.HasPrefix(row, "| `"+name+"` |") && r.header[0] == "Code":
			r.row(cells(row))
			return r.String(), true
		}
	}
	return "", false
}

// Wrap wraps text at width columns, and indents every line but the first.
func Wrap(text string, width int) string {
	r := renderer{width: width}
	r.wrap("", "  ", text)
	return r.String()
}

var (
	image    = regexp.MustCompile(`!\[[^\]]*\]\([^)]*\)`)
	link     = regexp.MustCompile(`\[([^\]]*)\]\([^)]*\)`)
	comment  = regexp.MustCompile(`(?s)<!--.*?-->\n?`)
	item     = regexp.MustCompile(`^( *)(- |\d+\. )`)
	emphasis = strings.NewReplacer("**", "", `\|`, "|")
)

// renderer converts the Markdown subset used in the docs to plain text: headings, paragraphs,
// lists, code and tables.
type renderer struct {
	strings.Builder
	width  int
	header []string // header of the current table
}

func render(page string, width int) string {
	r := renderer{width: width}
	code := false
	for l := range strings.Lines(image.ReplaceAllString(comment.ReplaceAllString(page, ""), "")) {
		l = strings.TrimSuffix(l, "\n")
		if strings.HasPrefix(l, "```") {
			code = !code
			continue
		}
		if code {
			r.WriteString("    " + l + "\n")
			continue
		}
		if !strings.HasPrefix(l, "|") { // a row is split first, because a cell may contain an escaped "|"
			l = plain(l)
		}
		switch {
		case strings.HasPrefix(l, "|---"):
		case strings.HasPrefix(l, "|") && r.header == nil:
			r.header = cells(l)
		case strings.HasPrefix(l, "|"):
			r.row(cells(l))
		case strings.HasPrefix(l, "#"):
			title := strings.TrimLeft(l, "# ")
			r.WriteString(title + "\n" + strings.Repeat("-", utf8.RuneCountInString(title)) + "\n")
		case item.MatchString(l):
			mark := item.FindString(l)
			r.wrap(mark, strings.Repeat(" ", len(mark)), l[len(mark):])
		default:
			r.header = nil
			r.wrap("", "", l)
		}
	}
	return r.String()
}

func plain(l string) string { return emphasis.Replace(link.ReplaceAllString(l, "$1")) }

// cells splits a table row into cells. An escaped "|" is literal text.
func cells(row string) (found []string) {
	row = strings.ReplaceAll(strings.Trim(strings.TrimSpace(row), "|"), `\|`, "\x00")
	for c := range strings.SplitSeq(row, "|") {
		found = append(found, plain(strings.ReplaceAll(strings.TrimSpace(c), "\x00", "|")))
	}
	return found
}

// row writes a table row vertically, because tables are too wide for a terminal.
func (r *renderer) row(row []string) {
	r.wrap("", "  ", row[0])
	for i, c := range row[1:] {
		if c == "" {
			continue
		}
		if len(row) > 2 && i+1 < len(r.header) && r.header[i+1] != "" {
			c = r.header[i+1] + ": " + c
		}
		r.wrap("    ", "    ", c)
	}
}

// wrap word-wraps text. The argument first is the first line's prefix, and rest is the other lines' prefix.
func (r *renderer) wrap(first, rest, text string) {
	r.WriteString(first)
	at := len(first)
	for i, w := range strings.Fields(text) {
		n := utf8.RuneCountInString(w)
		switch {
		case i == 0:
		case at+1+n > r.width:
			r.WriteString("\n" + rest)
			at = len(rest)
		default:
			r.WriteByte(' ')
			at++
		}
		r.WriteString(w)
		at += n
	}
	r.WriteByte('\n')
}
