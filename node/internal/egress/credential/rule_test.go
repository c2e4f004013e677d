package credential

import (
	"strings"
	"testing"
)

func TestRules(t *testing.T) {
	for rule, x := range map[string]struct{ yes, no []string }{
		"GET /repos/**":       {[]string{"GET /repos", "GET /repos/", "GET /repos/a/b"}, []string{"POST /repos/a", "GET /reposx", "GET /", "GET /x/repos/a"}},
		"* /**":               {[]string{"GET /", "POST /a/b"}, nil},
		"POST /v1/messages":   {[]string{"POST /v1/messages"}, []string{"POST /v1/messages/", "POST /v1/messages/batches", "POST /V1/messages"}},
		"GET /repos/*/issues": {[]string{"GET /repos/a/issues"}, []string{"GET /repos/a/b/issues", "GET /repos/issues"}},
		"GET /v1/m*s":         {[]string{"GET /v1/models", "GET /v1/ms"}, []string{"GET /v1/m", "GET /v1/model"}},
	} {
		r, ok := parseRule(rule)
		if !ok {
			t.Errorf("%s is no rule", rule)
			continue
		}
		for want, list := range map[bool][]string{true: x.yes, false: x.no} {
			for _, s := range list {
				method, path, _ := strings.Cut(s, " ")
				if got := r.allows(method, strings.Split(path[1:], "/")); got != want {
					t.Errorf("%s allows %s: %v", rule, s, got)
				}
			}
		}
	}
	for _, s := range []string{"", "GET", "/a", "GET a", "get /a", "G* /a", "GET /a/**/b", "GET /a?b", "GET /../a", "GET /%2e", "GET /a**"} {
		if _, ok := parseRule(s); ok {
			t.Errorf("%q is a rule", s)
		}
	}
}
