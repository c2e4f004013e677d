package proxy

import (
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"

	"github.com/quorate/quorate/node/internal/problem"
)

// rewrite builds the upstream request. ReverseProxy has already removed the hop-by-hop headers.
func rewrite(p *httputil.ProxyRequest) {
	c, out := callOf(p.In.Context()), p.Out
	clean(out.Header, c.token)
	out.URL.Scheme, out.URL.Host, out.Host, out.URL.User = c.origin.Scheme, c.origin.Host, c.origin.Host, nil
	out.URL.Path, out.URL.RawPath = "/"+strings.Join(c.place.parts, "/"), c.place.escaped
	if strings.Contains(out.URL.RawQuery, c.token) {
		out.URL.RawQuery = ""
	}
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

// rewriteLinks makes the URLs in a response's headers point to the proxy.
func (c *call) rewriteLinks(r *http.Response) error {
	if to := r.Header.Get("Location"); to != "" {
		within, host := c.rewriteRedirect(r.Request.URL, to)
		if within == "" {
			return problem.UpstreamRedirectRefused.Errorf("%s redirected to a different origin, %.256q", c.origin.Host, host)
		}
		r.Header.Set("Location", within)
	}
	return nil
}

// rewriteRedirect rewrites a same-origin redirect to a proxy path. For any other redirect it returns "" and
// the target host.
func (c *call) rewriteRedirect(from *url.URL, to string) (path, host string) {
	u, err := from.Parse(to)
	if err != nil {
		return "", "an invalid URL"
	}
	if u.Scheme != c.origin.Scheme || !strings.EqualFold(u.Host, c.origin.Host) || u.User != nil {
		return "", u.Host
	}
	path = strings.TrimSuffix(Prefix, "/") + "/" + c.name + u.EscapedPath()
	if u.RawQuery != "" {
		path += "?" + u.RawQuery
	}
	return path, ""
}
