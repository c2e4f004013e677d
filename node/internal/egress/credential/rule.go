package credential

import "strings"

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
		if p == "." || p == ".." || p != "**" && strings.Count(p, "*") > 1 || p == "**" && i != len(r.parts)-1 {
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
		if i == len(parts) || !matchWildcard(want, parts[i]) {
			return false
		}
	}
	return len(parts) == len(r.parts)
}

// matchWildcard reports whether s matches pattern, in which one * matches any characters.
func matchWildcard(pattern, s string) bool {
	before, after, star := strings.Cut(pattern, "*")
	if !star {
		return pattern == s
	}
	return len(s) >= len(before)+len(after) && strings.HasPrefix(s, before) && strings.HasSuffix(s, after)
}
