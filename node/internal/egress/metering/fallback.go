package metering

// Whether Anthropic bills an attempt that was refused before any output depends on the refusal's category. With
// server-side fallback, it passes a refused request to another model, and reports each attempt as an iteration. The
// category of an earlier attempt is in a fallback block, and that of the last attempt in stop_details.

import "slices"

// refusals notes the kinds of the categories of some refused attempts.
type refusals struct {
	billed, free, unknown bool
}

func (f *refusals) add(category *token) {
	switch string(category.text()) {
	case "bio", "frontier_llm", "reasoning_extraction":
		f.billed = true
	case "cyber", "cryptanalysis", "general_harms", "null":
		f.free = true
	default:
		f.unknown = true
	}
}

// readRefusal looks for a category in the scanner's current value.
func (r *response) readRefusal(s *scanner) {
	if !s.key.is("category") {
		return
	}
	ofResult := s.depth == 2 || s.depth == 3 && s.keyAt(2).is("delta")
	switch parent := s.keyAt(s.depth); {
	case parent.is("trigger"):
		r.refusals.add(&s.token)
	case parent.is("stop_details") && ofResult:
		r.lastRefusal.add(&s.token)
	}
}

// lastAttemptIsFree reports whether the attempt that the top-level usage describes is not billed. If the response does not
// show that, the attempt is charged, and certain is false.
func (r *response) lastAttemptIsFree() (free, certain bool) {
	if r.usage.counts[outputTokens] > 0 || !r.final() {
		return false, true
	}
	return r.lastRefusal == refusals{free: true}, !r.lastRefusal.unknown
}

// billedIterations returns the iterations to charge. If the response does not show whether a refused attempt is billed,
// that attempt is included, and certain is false.
func (r *response) billedIterations(lastIsFree bool) (billed []iteration, certain bool) {
	all := r.usage.iterations
	hasFallback := slices.ContainsFunc(all, func(it iteration) bool { return it.fallback })
	if last := len(all) - 1; lastIsFree && last >= 0 && !all[last].extra {
		all = all[:last]
	}
	refusedAtOnce := func(it iteration) bool { return !it.extra && !it.fallback && it.counts[outputTokens] == 0 }
	if !hasFallback || !slices.ContainsFunc(all, refusedAtOnce) {
		return all, true
	}
	if r.refusals == (refusals{free: true}) {
		return slices.DeleteFunc(slices.Clone(all), refusedAtOnce), true
	}
	return all, r.refusals == refusals{billed: true}
}
