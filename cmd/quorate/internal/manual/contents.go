package manual

import (
	"fmt"
	"io/fs"
	"regexp"
	"strings"
)

// An entry is a page as listed in README.md, the manual's only list of pages.
type entry struct{ group, name, path, summary string }

var indexLine = regexp.MustCompile(`^- \[([^\]]+)\]\(([^)]+)\): (.+)`)

// entries returns the pages in reading order.
func entries(pages fs.FS) (list []entry) {
	group := ""
	for l := range strings.Lines(source(pages, "README")) {
		if title, ok := strings.CutPrefix(l, "## "); ok {
			group = strings.TrimSpace(title)
		} else if m := indexLine.FindStringSubmatch(l); m != nil {
			list = append(list, entry{group, m[1], m[2], m[3]})
		}
	}
	return list
}

// Contents lists the pages by group, each with its summary.
func (s Searcher) Contents() string {
	r := renderer{width: s.Width}
	group := ""
	for _, e := range entries(s.Pages) {
		if e.group != group {
			group = e.group
			r.WriteString("\n" + group + "\n")
		}
		label := fmt.Sprintf("  %-22s  ", s.pageTopic(e.name))
		r.wrap(label, strings.Repeat(" ", len(label)), e.summary)
	}
	return r.String()
}
