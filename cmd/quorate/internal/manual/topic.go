package manual

import (
	"fmt"
	"io/fs"
	"regexp"
	"strings"
	"unicode/utf8"
)

// Topic renders a documentation page, a section of one or the description of an error code as plain
// text, wrapped at width columns.
func Topic(pages fs.FS, name string, width int) (text string, found bool) {
	if page := source(pages, strings.TrimSuffix(name, ".md")); page != "" {
		return render(page, width), true
	}
	errors, err := fs.ReadFile(pages, "errors.md")
	if err != nil {
		return "", false
	}
	r := renderer{width: width}
	for row := range strings.Lines(string(errors)) {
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

// source returns the Markdown of a page or of an alias's section, or "" if there is neither.
func source(pages fs.FS, name string) string {
	for _, a := range aliases {
		if a.name == name {
			return section(source(pages, a.page), a.heading)
		}
	}
	page, _ := fs.ReadFile(pages, name+".md") // empty if there is no such page
	return string(page)
}

// section returns the second-level section with the given heading, or "" if the page has none.
func section(page, heading string) string {
	var b strings.Builder
	code, inside := false, false
	for l := range strings.Lines(page) {
		if strings.HasPrefix(l, "```") {
			code = !code
		}
		if !code && strings.HasPrefix(l, "## ") {
			inside = l == "## "+heading+"\n"
		}
		if inside {
			b.WriteString(l)
		}
	}
	return b.String()
}

// Contents lists the pages by group, each with its title and aliases, wrapped at width columns.
func Contents(pages fs.FS, width int) string {
	r := renderer{width: width}
	for _, g := range groups {
		r.WriteString("\n" + g.title + "\n")
		for _, name := range g.pages {
			title, _, _ := strings.Cut(strings.TrimPrefix(source(pages, name), "# "), "\n")
			var sections []string
			for _, a := range aliases {
				if a.page == name {
					sections = append(sections, a.name)
				}
			}
			if len(sections) > 0 {
				title += " (" + strings.Join(sections, ", ") + ")"
			}
			label := fmt.Sprintf("  %-22s  ", name)
			r.wrap(label, strings.Repeat(" ", len(label)), title)
		}
	}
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
		l = plain(l)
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
