package proxy

import (
	"net/http/httputil"
	"slices"
	"strings"
)

// rewrite builds the upstream request. ReverseProxy has already removed the hop-by-hop headers.
func rewrite(p *httputil.ProxyRequest) {
	c, out := callOf(p.In.Context()), p.Out
	clean(out.Header, c.token, c.header)
	out.URL.Scheme, out.URL.Host, out.Host, out.URL.User = c.origin.Scheme, c.origin.Host, c.origin.Host, nil
	out.URL.Path, out.URL.RawPath = "/"+strings.Join(c.place.parts, "/"), c.place.escaped
	out.URL.RawQuery = withoutToken(out.URL.RawQuery, c.token)
	out.Trailer = nil
	if out.GetBody != nil { // undo ReverseProxy's wrapping of the buffered body
		out.Body, _ = out.GetBody()
	}
	if out.Header.Get("User-Agent") == "" {
		out.Header.Set("User-Agent", "quorate")
	}
	out.Header.Set("Accept-Encoding", "identity") // a compressed response could not be scanned for the secret
	out.Header.Set(c.header, c.value)
}

// withoutToken removes the parameters that contain token from a query, and keeps the others as they are.
func withoutToken(query, token string) string {
	if query == "" {
		return ""
	}
	return strings.Join(slices.DeleteFunc(strings.Split(query, "&"), func(p string) bool { return mentions(p, token) }), "&")
}
