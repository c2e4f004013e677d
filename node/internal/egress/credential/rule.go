package credential

import (
	"strings"

	"github.com/quorate/quorate/node/internal/pattern"
)

// rule permits calls that match a method and a path pattern.
type rule struct {
	method string // "*" matches any method
	parts  []string
}

// parseRule parses a rule such as "GET /repos/*/issues/**".
func parseRule(s string) (r rule, ok bool) {
	method, path, ok := strings.Cut(s, " ")
	path = strings.TrimSpace(path)
	if !ok || method == "" || strings.Trim(method, "ABCDEFGHIJKLMNOPQRSTUVWXYZ*-") != "" || strings.Contains(method, "*") && method != "*" ||
		!strings.HasPrefix(path, "/") || strings.ContainsAny(path, "?#% ") {
		return r, false
	}
	r = rule{method, strings.Split(path[1:], "/")}
	for i, p := range r.parts {
		if p == "." || p == ".." || p != "**" && strings.Contains(p, "**") || p == "**" && i != len(r.parts)-1 {
			return r, false
		}
	}
	return r, true
}

// allows reports whether the rule matches a method and decoded path segments. A trailing ** matches
// zero or more segments.
func (r *rule) allows(method string, parts []string) bool {
	if r.method != "*" && r.method != method {
		return false
	}
	for i, want := range r.parts {
		if want == "**" {
			return true
		}
		if i == len(parts) || !pattern.Match(want, parts[i]) {
			return false
		}
	}
	return len(parts) == len(r.parts)
}
