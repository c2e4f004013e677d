package proxy

import (
	"net/http"
	"net/url"
	"strings"

	"github.com/quorate/quorate/node/internal/cluster/forwarded"
	"github.com/quorate/quorate/node/internal/egress/credential"
	"github.com/quorate/quorate/node/internal/problem"
)

// rewriteLinks makes the URLs in a response's headers point to the proxy. It rejects a redirect to another origin.
func (c *call) rewriteLinks(r *http.Response) error {
	for _, name := range [...]string{"Location", "Content-Location", "Operation-Location", "X-Goog-Upload-Url", "Link"} {
		values := r.Header[name]
		for i, v := range values {
			switch path, ok := c.proxyPathOf(r.Request.URL, v); {
			case name == "Location" && isRedirect(r) && !ok:
				return problem.UpstreamRedirectRefused.Errorf("%s redirected to a different origin, %.256q", c.origin.Host, c.hostOf(r.Request.URL, v))
			case mentions(v, c.secret):
				delete(r.Header, name)
			case name == "Link":
				values[i] = mapLinks(v, func(target string) string {
					if path, ok := c.proxyPathOf(r.Request.URL, target); ok {
						return c.link(path)
					}
					return target
				})
			case ok && name == "Location": // clients resolve it against the request's URL
				values[i] = forwarded.BasePath(c.in) + Prefix + c.name + path
			case ok:
				values[i] = c.link(path)
			}
		}
	}
	return nil
}

func (c *call) atOrigin(u *url.URL) bool {
	return u.Scheme == c.origin.Scheme && strings.EqualFold(u.Hostname(), c.origin.Hostname()) && credential.Port(u) == credential.Port(c.origin) && u.User == nil
}

// hostOf returns the host of a reference, for an error message.
func (c *call) hostOf(from *url.URL, reference string) string {
	u, err := from.Parse(reference)
	if err != nil || strings.Contains(u.Host, c.secret) {
		return "an invalid URL"
	}
	return u.Host
}

// proxyPathOf returns the path, query and fragment of a reference, if it points to the origin.
func (c *call) proxyPathOf(from *url.URL, reference string) (path string, ok bool) {
	u, err := from.Parse(reference)
	if err != nil || !c.atOrigin(u) {
		return "", false
	}
	if path = u.RequestURI(); u.Fragment != "" {
		path += "#" + u.EscapedFragment()
	}
	return path, true
}

// link returns the URL by which the caller reaches a path of the origin. It is absolute if possible, because
// some clients do not resolve references.
func (c *call) link(path string) string {
	if c.in.Header.Get("X-Forwarded-Host")+c.in.Header.Get("X-Forwarded-Proto") == "" && !c.in.ProtoAtLeast(1, 1) { // nginx with default settings hides the caller's scheme and host
		if strings.Contains(c.in.UserAgent(), "octokit") { // it appends a reference to its base URL
			return path
		}
		return forwarded.BasePath(c.in) + Prefix + c.name + path
	}
	return forwarded.BaseURL(c.in) + Prefix + c.name + path
}

// mapLinks replaces each target in a Link header (RFC 8288), and keeps everything else.
func mapLinks(header string, replace func(target string) string) string {
	var out strings.Builder
	for i, quoted := 0, false; i < len(header); i++ {
		b := header[i]
		out.WriteByte(b)
		switch {
		case b == '"':
			quoted = !quoted
		case quoted && b == '\\' && i+1 < len(header):
			i++
			out.WriteByte(header[i])
		case !quoted && b == '<':
			target, _, closed := strings.Cut(header[i+1:], ">")
			if !closed {
				return out.String() + target
			}
			out.WriteString(replace(target))
			i += len(target)
		}
	}
	return out.String()
}
