package metering

// With server-side fallback, Anthropic passes a refused request to another model, and reports each attempt as an
// iteration. Whether it bills an attempt that was refused before any output depends on the refusal's category.

import "slices"

// refusals notes the categories in the fallback blocks of a response.
type refusals struct {
	billed, free, unknown bool
}

func (f *refusals) read(s *scanner) {
	if !s.key.is("category") || !s.keyAt(s.depth).is("trigger") {
		return
	}
	switch string(s.token.text()) {
	case "bio", "frontier_llm", "reasoning_extraction":
		f.billed = true
	case "cyber", "cryptanalysis", "general_harms", "null":
		f.free = true
	default:
		f.unknown = true
	}
}

// billedIterations returns the iterations to charge. If the response does not show whether a refused attempt is billed,
// that attempt is included, and certain is false.
func (r *response) billedIterations() (billed []iteration, certain bool) {
	all := r.usage.iterations
	refusedAtOnce := func(it iteration) bool { return !it.extra && !it.fallback && it.counts[outputTokens] == 0 }
	hasFallback := slices.ContainsFunc(all, func(it iteration) bool { return it.fallback })
	if !hasFallback || !slices.ContainsFunc(all, refusedAtOnce) {
		return all, true
	}
	if r.refusals == (refusals{free: true}) {
		return slices.DeleteFunc(slices.Clone(all), refusedAtOnce), true
	}
	return all, r.refusals == refusals{billed: true}
}
