package proxy

import (
	"net/url"
	"strings"

	"github.com/quorate/quorate/node/internal/problem"
)

// Prefix is the path prefix of proxied calls.
const Prefix = "/v1/proxy/"

// proxyPath is a parsed proxy path: a credential name and a path at its origin.
type proxyPath struct {
	name    string
	escaped string   // as sent by the caller, with the leading slash
	parts   []string // segments, decoded once
	slashes bool     // a segment has an encoded slash
}

// parsePath parses a proxy path. It rejects paths that servers could interpret differently, such as
// those with double encoding or dot segments.
func parsePath(escaped string) (p proxyPath, err error) {
	rest, ok := strings.CutPrefix(escaped, Prefix)
	p.name, rest, _ = strings.Cut(rest, "/")
	if !ok || p.name == "" || strings.Contains(p.name, "%") {
		return p, problem.AmbiguousPath("it has no credential name")
	}
	p.escaped = "/" + rest
	for part := range strings.SplitSeq(rest, "/") {
		s, err := url.PathUnescape(part)
		if err != nil {
			return p, problem.AmbiguousPath("it has an invalid percent-encoding")
		}
		for piece := range strings.SplitSeq(s, "/") { // the origin may read an encoded slash as a separator
			if bad := ambiguity(piece); bad != "" {
				return p, problem.AmbiguousPath(bad)
			}
			if piece == "" && s != "" {
				return p, problem.AmbiguousPath("it has two slashes in a row")
			}
		}
		p.slashes = p.slashes || strings.Contains(s, "/")
		p.parts = append(p.parts, s)
	}
	for i, s := range p.parts {
		if s == "" && i != len(p.parts)-1 {
			return p, problem.AmbiguousPath("it has two slashes in a row")
		}
	}
	return p, nil
}

// ambiguity returns the reason why a decoded path segment is ambiguous, or "" if it is not.
func ambiguity(s string) string {
	bare, _, _ := strings.Cut(s, ";") // some servers treat the rest as path parameters
	again := strings.ToLower(s)
	switch {
	case bare == "." || bare == "..":
		return "it has a . or .. segment"
	case strings.Contains(s, `\`), strings.Contains(again, "%2f"), strings.Contains(again, "%5c"):
		return "it has a backslash or a double-encoded slash"
	case strings.Contains(again, "%2e"):
		return "it has a double-encoded dot"
	case strings.ContainsFunc(s, func(c rune) bool { return c < ' ' || c == 0x7f }):
		return "it has a control character"
	}
	return ""
}
