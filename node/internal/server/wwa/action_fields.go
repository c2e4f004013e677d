package wwa

// An action document may have fields of its own, for rules and agents. A mistyped field would pass as one of those,
// and the action would run without its approver or its data class. Near misses of the known names are therefore refused.

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/node/internal/problem"
)

// documentFields lists the fields that change how an action runs, by the path of their object.
var documentFields = map[string][]string{
	"": {"idempotency_key", "guarantee_level", "agent_id", "session_id", "fleet_id", "human_approver", "action", "reversible", "rollback",
		"deadline", "retry_policy", "compliance"},
	"action.":       {"parameters"},
	"rollback.":     {"target", "parameters"},
	"retry_policy.": {"max_retries", "backoff", "initial_delay_seconds", "max_delay_seconds"},
	"compliance.":   {"regulation_refs", "data_classification", "sign_off_required", "sign_off_by"},
}

// checkSpelling refuses a field that resembles a known field which the object at path lacks.
func checkSpelling(path string, object json.RawMessage) error {
	var fields map[string]json.RawMessage
	if documentFields[path] == nil || json.Unmarshal(object, &fields) != nil {
		return nil
	}
	names := slices.Sorted(maps.Keys(fields))
	for _, known := range documentFields[path] {
		if value, ok := fields[known]; ok {
			if err := checkSpelling(path+known+".", value); err != nil {
				return err
			}
		} else if i := slices.IndexFunc(names, func(name string) bool { return resembles(name, known) }); i >= 0 {
			return problem.Invalid(fmt.Sprintf("the action document has the field %.80q; write %s", path+names[i], path+known))
		}
	}
	return nil
}

var separators = strings.NewReplacer("_", "", "-", "", " ", "")

// resembles reports whether two names differ only in case, separators, and one letter or swap of letters.
func resembles(a, b string) bool {
	a = separators.Replace(strings.ToLower(a))
	b = separators.Replace(strings.ToLower(b))
	for min(len(a), len(b)) > 0 && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	for min(len(a), len(b)) > 0 && a[len(a)-1] == b[len(b)-1] {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	return max(len(a), len(b)) <= 1 || len(a) == 2 && b == a[1:]+a[:1]
}

// parseDeadline accepts RFC 3339 and the forms that YAML libraries and strftime write. It returns nil for "".
func parseDeadline(text string) (*time.Time, error) {
	if text == "" {
		return nil, nil
	}
	for _, zone := range []string{"Z07:00", "Z0700", " Z07:00", " Z0700"} {
		if t, err := time.Parse(time.DateTime+zone, strings.Replace(text, "T", " ", 1)); err == nil {
			return &t, nil
		}
	}
	return nil, problem.Invalid(fmt.Sprintf("deadline %.80q must have a date, a time and a time zone, such as 2026-01-31T12:00:00Z", text))
}
