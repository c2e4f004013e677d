package manual

import (
	"io/fs"
	"slices"
	"strings"
)

const (
	maxListed  = 5
	maxRelated = 2
)

// A Searcher lists and searches the manual.
type Searcher struct {
	Pages    fs.FS
	Commands []string // top-level commands; a page with such a name needs the suffix .md
	Width    int      // columns at which to wrap text
}

// Search lists the headings that best match the query, each with a summary and the command that shows its
// section. If the query is the name of the best section, Search returns that section instead.
func (s Searcher) Search(query string) (text string, found bool) {
	hits := rank(index(s.Pages), query)
	if len(hits) == 0 {
		return "", false
	}
	if hits[0].isNamed(query) {
		return s.show(hits[0]) + s.list("See also", hits[1:], maxListed), true
	}
	var parts []string
	if unknown := unmatched(hits, query); len(unknown) > 0 {
		parts = append(parts, "The best match lacks: "+strings.Join(unknown, " ")+"\n")
	}
	for _, h := range hits[:min(len(hits), maxListed)] {
		parts = append(parts, s.preview(h, query))
	}
	return strings.Join(parts, "\n"), true
}

// show renders a hit, and the command that shows its page.
func (s Searcher) show(h *hit) string {
	text := strings.TrimSpace(render("# "+h.heading+"\n"+h.body, s.Width))
	return text + "\n\nWhole page: quorate help " + s.pageTopic(h.page.name) + "\n"
}

// preview renders a hit as an item of the list.
func (s Searcher) preview(h *hit, query string) string {
	r := renderer{width: s.Width}
	r.wrap("", "", h.heading)
	if summary := h.summary(query); summary != "" {
		r.wrap("  ", "  ", summary)
	}
	if example := h.example(); example != "" {
		r.WriteString("  Example: " + example + "\n")
	}
	r.WriteString("  Read: quorate help " + s.topic(h) + "\n")
	return r.String()
}

// Related lists the parts of the guide whose name or heading contains a command's name.
func (s Searcher) Related(command string) string {
	want := terms(command)
	all := index(s.Pages)
	for _, h := range all {
		h.keywords = nil // a command's name is already the manual's term
	}
	hits := slices.DeleteFunc(rank(all, command), func(h *hit) bool {
		named := h.level == 1 && h.page.name == command
		return !named && (h.page.group == "Reference" || count(h.headingTerms, want...) == 0)
	})
	return s.list("Manual", hits, maxRelated)
}

// list returns a title and the commands that show the first hits, or "" if there is no hit.
func (s Searcher) list(title string, hits []*hit, limit int) string {
	if len(hits) == 0 {
		return ""
	}
	var b strings.Builder
	b.WriteString("\n" + title + ":\n")
	for _, h := range hits[:min(len(hits), limit)] {
		b.WriteString("  quorate help " + s.topic(h) + "\n")
	}
	return b.String()
}

// topic returns the arguments with which the help command shows a hit.
func (s Searcher) topic(h *hit) string {
	if h.level == 1 {
		return s.pageTopic(h.page.name)
	}
	return h.page.name + "/" + h.anchor
}

func (s Searcher) pageTopic(name string) string {
	if slices.Contains(s.Commands, name) {
		return name + ".md"
	}
	return name
}
