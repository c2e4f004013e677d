package credential

import (
	"cmp"
	"net/url"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/internal/pattern"
	"github.com/quorate/quorate/node/internal/spec"
)

// rule permits calls that match a method and a path pattern.
type rule struct {
	method string   // "*" matches any method
	parts  []string // a part contains a slash if the rule has %2F there
}

// Patterns for the remainder of a path.
const (
	anyRest        = "**"
	anyRestEncoded = "**/**" // written **%2F**; also matches segments with encoded slashes
)

var decodeSlashes = strings.NewReplacer("%2F", "/", "%2f", "/")

// parseRule parses a rule such as "GET /repos/*/issues/**".
func parseRule(s string) (r rule, ok bool) {
	method, path, ok := strings.Cut(s, " ")
	path = strings.TrimSpace(path)
	if !ok || method == "" || strings.Trim(method, "ABCDEFGHIJKLMNOPQRSTUVWXYZ*-") != "" || strings.Contains(method, "*") && method != "*" ||
		!strings.HasPrefix(path, "/") || strings.ContainsAny(decodeSlashes.Replace(path), "?#% ") {
		return r, false
	}
	r = rule{method, strings.Split(path[1:], "/")}
	for i := range r.parts {
		p := decodeSlashes.Replace(r.parts[i])
		rest := (p == anyRest || p == anyRestEncoded) && i == len(r.parts)-1
		if r.parts[i] = p; p == "." || p == ".." || !rest && strings.Contains(p, anyRest) {
			return r, false
		}
	}
	return r, true
}

func hasSlash(segment string) bool { return strings.Contains(segment, "/") }

// allows reports whether the rule matches a method and decoded path segments. A trailing ** matches
// zero or more segments. A segment with a slash matches only a pattern with one, because some origins
// read it as several segments.
func (r *rule) allows(method string, parts []string) bool {
	if r.method != "*" && r.method != method {
		return false
	}
	for i, want := range r.parts {
		if want == anyRest || want == anyRestEncoded {
			return hasSlash(want) || !slices.ContainsFunc(parts[i:], hasSlash)
		}
		if i == len(parts) || hasSlash(parts[i]) && !hasSlash(want) || !pattern.Match(want, parts[i]) {
			return false
		}
	}
	return len(parts) == len(r.parts)
}

// parseRedirect parses a rule such as "REDIRECT https://*.example.org". It returns the pattern of origins to
// which the proxy follows redirects.
func parseRedirect(s string) (origin *url.URL, ok bool) {
	text, ok := strings.CutPrefix(s, "REDIRECT ")
	u, err := url.Parse(strings.ToLower(strings.TrimSpace(text)))
	if !ok || err != nil || !isOrigin(u) {
		return nil, false
	}
	name, wild := strings.CutPrefix(u.Hostname(), "*.")
	return u, !strings.Contains(name, "*") && !(wild && (!strings.Contains(name, ".") || isIPOrLocalhost(name) || u.Scheme != "https"))
}

func isOrigin(u *url.URL) bool {
	return (u.Scheme == "https" || u.Scheme == "http") && u.Hostname() != "" && u.User == nil && strings.TrimSuffix(u.Path, "/")+u.RawQuery+u.Fragment == ""
}

// Port returns the port of an http or https URL, even if it is the default.
func Port(u *url.URL) string {
	if u.Scheme == "http" {
		return cmp.Or(u.Port(), "80")
	}
	return cmp.Or(u.Port(), "443")
}

// Follows reports whether a rule lets the proxy follow a redirect to u.
func (o *Parsed) Follows(u *url.URL) bool {
	return u.User == nil && slices.ContainsFunc(o.redirects, func(want *url.URL) bool {
		return want.Scheme == u.Scheme && Port(want) == Port(u) && pattern.Match(want.Hostname(), strings.ToLower(u.Hostname()))
	})
}

// AllowsEncodedSlashes reports whether any rule has an encoded slash.
func (o *Parsed) AllowsEncodedSlashes() bool {
	return slices.ContainsFunc(o.rules, func(r rule) bool { return slices.ContainsFunc(r.parts, hasSlash) })
}

// needsFormat3 reports whether earlier releases ignore a rule.
func needsFormat3(s string) bool {
	_, redirect := parseRedirect(s)
	return redirect || strings.Contains(s, "%")
}

// AllowHint lists the credential's rules, and the command that adds a rule for a refused call.
func (o *Parsed) AllowHint(method, path string) string {
	added := method + " " + path
	if _, ok := parseRule(added); !ok || pattern.Has(added) || len(added) > spec.MaxNameBytes { // a caller must not suggest wildcards
		added = "METHOD /PATH"
	}
	command := "quorate credential put " + o.Name + " --keep"
	for _, rule := range append(slices.Clip(o.Allow), added) {
		command += " " + flagText("allow", rule)
	}
	return "it allows " + strings.Join(o.Allow, ", ") + "; to allow this call too, an administrator can run " + command
}

// flagText returns one entry of a list flag, quoted for a shell. The command splits lists at unescaped commas.
func flagText(flag, value string) string {
	return "--" + flag + " '" + strings.NewReplacer("'", `'\''`, ",", `\,`).Replace(value) + "'"
}
