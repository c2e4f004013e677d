package manual

import (
	"cmp"
	"io/fs"
	"math"
	"slices"
	"strings"
)

// The weights of a term by its place. Any number of occurrences in the body weigh less than bodyWeight.
const (
	bodyWeight    = 2.0
	headingWeight = 1.5  // doubled if the query covers the whole heading
	keywordWeight = 2.4  // the same, for a phrase in keywords.txt
	summaryWeight = 2.0  // in the page's name or summary, for its first section
	pageWeight    = 0.4  // the same, for its other sections
	fillerWeight  = 0.25 // factor for a filler, wherever it is
	typicalTerms  = 80   // length of a typical section
)

// A hit is a section that is ranked against a query.
type hit struct {
	section
	page                               entry
	headingTerms, bodyTerms, pageTerms []string
	keywords                           [][]string // the terms of each phrase
	score                              float64
}

// index returns every section of the manual with its terms.
func index(pages fs.FS) (all []*hit) {
	phrases := keywords()
	for _, e := range entries(pages) {
		about := terms(e.name + " " + e.summary)
		for _, s := range sections(source(pages, e.name)) {
			h := &hit{section: s, page: e, headingTerms: terms(s.heading), bodyTerms: terms(plain(s.body)), pageTerms: about}
			h.keywords = phrases[Searcher{}.topic(h)]
			all = append(all, h)
		}
	}
	return all
}

// rank returns the sections that contain more than half of the query's terms, by number or by weight, or one
// in their heading or keywords, best first.
func rank(all []*hit, query string) []*hit {
	want := terms(query)
	rarity := make([]float64, len(want)) // inverse document frequency
	for i, term := range want {
		matches := 1.0
		for _, h := range all {
			if h.weight(term, want) > 0 {
				matches++
			}
		}
		rarity[i] = math.Log(1 + float64(len(all))/matches)
		if slices.Contains(fillers, term) {
			rarity[i] *= fillerWeight
		}
	}
	for _, h := range all {
		h.score = h.relevance(want, rarity) * h.boost(query, want)
	}
	all = slices.DeleteFunc(slices.Clone(all), func(h *hit) bool { return h.score == 0 })
	slices.SortStableFunc(all, func(a, b *hit) int { return cmp.Compare(b.score, a.score) })
	return all
}

// count returns the number of elements of list that are in want.
func count(list []string, want ...string) (n float64) {
	for _, term := range list {
		if slices.Contains(want, term) {
			n++
		}
	}
	return n
}

// weight measures how prominent one of the wanted terms is. As in BM25, repetition has diminishing
// returns, and counts less in a long section.
func (h *hit) weight(term string, want []string) float64 {
	n := count(h.bodyTerms, term)
	weight := bodyWeight * n / (n + 0.8 + 0.4*float64(len(h.bodyTerms))/typicalTerms)
	best := 0.0
	if slices.Contains(h.headingTerms, term) {
		best = headingWeight * (1 + coverage(h.headingTerms, want))
	}
	for _, phrase := range h.keywords {
		if slices.Contains(phrase, term) {
			best = max(best, keywordWeight*(1+coverage(phrase, want)))
		}
	}
	weight += best
	switch {
	case !slices.Contains(h.pageTerms, term):
		return weight
	case h.level == 1:
		return weight + summaryWeight
	}
	return weight + pageWeight
}

// coverage returns the share of a phrase's terms that are wanted.
func coverage(phrase, want []string) float64 {
	return count(phrase, want...) / float64(len(phrase))
}

// relevance sums the terms' weights, with a penalty for missing terms.
func (h *hit) relevance(want []string, rarity []float64) float64 {
	var sum, covered, total float64
	found := 0
	for i, term := range want {
		total += rarity[i]
		if w := h.weight(term, want); w > 0 {
			sum += w * rarity[i]
			covered += rarity[i]
			found++
		}
	}
	prominent := count(h.headingTerms, want...)+count(slices.Concat(h.keywords...), want...) > 0
	if 2*found <= len(want) && covered <= total/2 && !prominent {
		return 0
	}
	return sum * math.Sqrt(covered/total)
}

// boost returns the factor that favors an exact heading, a flag's row, a page's name, a phrase and the guide.
func (h *hit) boost(query string, want []string) float64 {
	factor := 1.0
	phrase := strings.Join(want, " ")
	switch {
	case strings.ContainsAny(h.anchor, "-_") && anchorOf(h.heading) == anchorOf(query):
		factor = 10
	case h.flagRow(query) != "":
		factor = 8
	case h.level == 1 && slices.Equal(terms(h.page.name), want):
		factor = 2
	case len(want) > 1 && strings.Contains(strings.Join(slices.Concat(h.headingTerms, h.bodyTerms), " "), phrase):
		factor = 1.3
	}
	switch {
	case h.page.name == "commands", h.page.group == "Contribute", strings.HasPrefix(h.page.name, "upgrade-"):
		return factor * 0.55
	case h.page.group == "Reference", h.level > 1 && strings.HasPrefix(h.page.name, "tutorial-"):
		return factor * 0.7
	}
	return factor
}

// isNamed reports whether the query is the section's heading, or the name of the page that it opens. Inflections
// and synonyms may differ, but a question that contains the name is not the name.
func (h *hit) isNamed(query string) bool {
	equals := func(name string) bool {
		return len(words(name)) == len(words(query)) && slices.Equal(terms(name), terms(query))
	}
	return equals(h.heading) || h.level == 1 && equals(h.page.name)
}

// unmatched returns the words of a query that no hit contains, which are often misspelled.
func unmatched(hits []*hit, query string) []string {
	return slices.DeleteFunc(words(query), func(word string) bool {
		want := terms(word)
		return len(want) == 0 || slices.ContainsFunc(hits, func(h *hit) bool { return h.weight(want[0], want) > 0 })
	})
}
