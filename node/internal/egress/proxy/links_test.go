package proxy

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
)

func TestLinks(t *testing.T) {
	const link = `<https://API.example:443/a?page=2,3>; rel="next"; title="<https://api.example/t>", <https://other.example/x>; rel=help, <?page=9>; rel=last`
	origin := &url.URL{Scheme: "https", Host: "api.example"}
	for base, change := range map[string]func(*http.Request){
		"http://node:1/v1/proxy/gh": func(*http.Request) {},
		"https://front/q/v1/proxy/gh": func(r *http.Request) {
			r.Header = http.Header{"X-Forwarded-Host": {"front, inner"}, "X-Forwarded-Proto": {"https"}, "X-Forwarded-Prefix": {"/q/"}}
		},
		"/v1/proxy/gh": func(r *http.Request) { r.ProtoMinor = 0 },
		"":             func(r *http.Request) { r.ProtoMinor = 0; r.Header.Set("User-Agent", "octokit-rest.js/22") },
	} {
		c := &call{name: "gh", origin: origin, secret: "s3cr3t/1", in: httptest.NewRequest("GET", "http://node:1/v1/proxy/gh/a", nil)}
		change(c.in)
		r := &http.Response{StatusCode: 201, Request: httptest.NewRequest("GET", "https://api.example/a", nil),
			Header: http.Header{"Link": {link}, "Location": {"https://other.example/made"}, "Content-Location": {"/a?key=s3cr3t%2F1"}}}
		want := strings.NewReplacer("https://API.example:443", base, "<?", "<"+base+"/a?").Replace(link)
		if err := c.rewriteLinks(r); err != nil || r.Header.Get("Link") != want || r.Header.Get("Location") != "https://other.example/made" || len(r.Header) != 2 {
			t.Errorf("%v, %v\nwant %s", err, r.Header, want)
		}
	}
}

func FuzzMapLinks(f *testing.F) {
	f.Add(`<a>; rel="n\"<e>xt", <b`)
	f.Fuzz(func(t *testing.T, header string) {
		if got := mapLinks(header, func(s string) string { return s }); got != header {
			t.Errorf("%q became %q", header, got)
		}
	})
}

func TestHoldsAreLimited(t *testing.T) {
	var table holdTable
	for i := range int64(maxHolds + 1) {
		table.apply(hold{Credential: "c", Model: strings.Repeat("m", int(i)+1), Until: 1000 + i, Probe: 1000 + i})
	}
	if list := table.describe("c", 0, 0); len(list) != maxHolds || list[0].Model != "mm" {
		t.Errorf("%d holds, the first for %s", len(list), list[0].Model)
	}
	if table.expire(2000 + holdLinger); table.active.Load() {
		t.Error("holds without calls stay")
	}
}
