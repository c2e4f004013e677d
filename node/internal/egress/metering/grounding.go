package metering

import (
	"slices"
	"strings"
)

// maxQueries limits the search queries that one response is charged for.
const maxQueries = 256

// grounding counts the distinct queries of Google's search grounding, which its usage object leaves out.
type grounding struct {
	searched bool
	queries  []string
}

// read examines a string of the response that is not empty.
func (g *grounding) read(s *scanner) {
	list := s.keyAt(s.depth)
	switch {
	case s.key.size > 0:
		g.searched = g.searched || s.key.is("type") && s.token.is("google_search_call")
		return
	case list.is("webSearchQueries"):
		g.searched = true
	case !list.is("queries") || !s.keyAt(s.depth-1).is("arguments"): // of an interaction
		return
	}
	if query := string(s.token.text()); len(g.queries) < maxQueries && !slices.Contains(g.queries, query) {
		g.queries = append(g.queries, query)
	}
}

// billed returns the number of search fees. Before Gemini 3, a grounded prompt has one, whatever its queries.
func (g *grounding) billed(model string) uint64 {
	switch {
	case !g.searched:
		return 0
	case strings.Contains(model, "gemini-1.") || strings.Contains(model, "gemini-2."):
		return 1
	}
	return uint64(max(len(g.queries), 1))
}
