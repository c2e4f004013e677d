package blueprint

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/quorate/quorate/node/api"
)

// Limits of a blueprint's checks.
const (
	maxChecks         = 16
	maxCheckNameBytes = 64
	maxCheckSeconds   = 3600
)

// maxTypos is the edit distance within which a key counts as a misspelling.
const maxTypos = 2

// checkSpelling rejects a list or mapping under a key that resembles checks. Ignoring it like other unknown fields
// would let the blueprint be verified without its checks.
func checkSpelling(front []byte) error {
	var fields map[string]any
	_ = json.Unmarshal(front, &fields) // the caller has decoded it
	for _, key := range slices.Sorted(maps.Keys(fields)) {
		switch fields[key].(type) {
		case []any, map[string]any:
			if key != "checks" && withinEdits(strings.ToLower(key), "checks", maxTypos) {
				return fmt.Errorf("unknown field %q; rename it to checks", key)
			}
		}
	}
	return nil
}

// withinEdits reports whether the Levenshtein distance of a and b is at most n.
func withinEdits(a, b string, n int) bool {
	switch {
	case a == "" || b == "":
		return len(a)+len(b) <= n
	case a[0] == b[0]:
		return withinEdits(a[1:], b[1:], n)
	}
	return n > 0 && (withinEdits(a[1:], b, n-1) || withinEdits(a, b[1:], n-1) || withinEdits(a[1:], b[1:], n-1))
}

func validateChecks(checks []api.BlueprintCheck) error {
	if len(checks) > maxChecks {
		return fmt.Errorf("the blueprint has %d checks; the limit is %d", len(checks), maxChecks)
	}
	for i := range checks {
		c := &checks[i]
		if err := validateCheck(c); err != nil {
			return fmt.Errorf("check %d: %w", i+1, err)
		}
		if slices.ContainsFunc(checks[:i], func(x api.BlueprintCheck) bool { return x.Name == c.Name }) {
			return fmt.Errorf("check %d: the name %q is in use", i+1, c.Name)
		}
	}
	return nil
}

func validateCheck(c *api.BlueprintCheck) error {
	switch {
	case c.Name == "" || len(c.Name) > maxCheckNameBytes || strings.TrimSpace(c.Run) == "":
		return fmt.Errorf("run and a name of at most %d bytes are required", maxCheckNameBytes)
	case strings.ContainsFunc(c.Name, func(r rune) bool { return !unicode.IsGraphic(r) }),
		strings.ContainsFunc(c.Run, func(r rune) bool { return !unicode.IsGraphic(r) && r != '\n' && r != '\t' }):
		return errors.New("name and run must not contain control characters, which could hide a command from the host's owner")
	case c.Metric != "" && c.Metric != api.MetricTokensPerSec:
		return fmt.Errorf("unknown metric %.64q; use %s", c.Metric, api.MetricTokensPerSec)
	case c.Seconds < 0 || c.Seconds > maxCheckSeconds:
		return fmt.Errorf("timeout_seconds %g must be between 0 and %d", c.Seconds, maxCheckSeconds)
	}
	return nil
}
