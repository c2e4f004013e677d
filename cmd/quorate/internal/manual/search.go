package manual

import (
	"cmp"
	"io/fs"
	"slices"
	"strings"
)

const (
	maxExcerptWords = 200
	maxShownWords   = 270  // of all sections together
	closeScore      = 0.75 // share of the best score at which another section is shown too
	maxFurtherHits  = 5
	maxRelated      = 2
)

// A Searcher lists and searches the manual.
type Searcher struct {
	Pages    fs.FS
	Commands []string // top-level commands; a page with such a name needs the suffix .md
	Width    int      // columns at which to wrap text
}

// Search returns the section that best matches the query, a close second if both are short, and the
// commands that show further matches.
func (s Searcher) Search(query string) (text string, found bool) {
	hits := rank(s.Pages, query)
	if len(hits) == 0 {
		return "", false
	}
	text = s.show(hits[0], query)
	if missing := hits[0].missing(query); len(missing) > 0 {
		text = "The best match lacks: " + strings.Join(missing, " ") + "\n\n" + text
	}
	further := hits[1:]
	if len(further) > 0 && further[0].score >= closeScore*hits[0].score {
		both := text + "\n" + s.show(further[0], query)
		if len(strings.Fields(both)) <= maxShownWords {
			text = both
			further = further[1:]
		}
	}
	return text + s.list("See also", further, maxFurtherHits), true
}

// show renders a hit, and the command that shows more of it.
func (s Searcher) show(h *hit, query string) string {
	body, whole := excerpt(h.body, terms(query))
	text := strings.TrimSpace(render("# "+h.heading+"\n"+body, s.Width))
	if whole && h.page.name != "commands" {
		return text + "\n\nWhole page: quorate help " + s.pageTopic(h.page.name) + "\n"
	}
	return text + "\n\nFull text: quorate help " + s.topic(h) + "\n"
}

// Related lists the parts of the guide whose name or heading contains a command's name.
func (s Searcher) Related(command string) string {
	want := terms(command)
	hits := slices.DeleteFunc(rank(s.Pages, command), func(h *hit) bool {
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

// excerpt shortens a long section to the paragraphs, rows and code blocks with the most wanted terms.
// Earlier paragraphs fill the remaining space.
func excerpt(body string, want []string) (text string, whole bool) {
	if len(strings.Fields(body)) <= maxExcerptWords {
		return body, true
	}
	parts := blocks(body)
	order := make([]int, len(parts))
	matches := make([]float64, len(parts))
	for i, p := range parts {
		order[i] = i
		matches[i] = count(want, terms(plain(p))...)
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(matches[b], matches[a]) })
	keep := make([]bool, len(parts))
	words := 0
	for n, i := range order {
		words += len(strings.Fields(parts[i]))
		keep[i] = n == 0 || words <= maxExcerptWords
	}
	for i, p := range parts {
		tableHeader := i+1 < len(parts) && strings.HasPrefix(parts[i+1], "|---")
		if p == "\n" {
			keep[i] = !strings.HasSuffix(text, "\n\n")
		}
		if keep[i] || tableHeader {
			text += p
		}
	}
	return text, false
}
