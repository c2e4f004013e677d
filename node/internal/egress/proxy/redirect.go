package proxy

import (
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/internal/problem"
)

// maxRedirects limits the redirects to other origins that one call follows.
const maxRedirects = 5

// downloadHeaders are the only request headers that a redirect's target receives.
var downloadHeaders = []string{"Accept", "Accept-Encoding", "If-Modified-Since", "If-None-Match", "If-Range", "Range", "User-Agent"}

// isRedirect reports whether a client would follow the response's Location.
func isRedirect(r *http.Response) bool {
	return r.StatusCode/100 == 3 && r.Header.Get("Location") != ""
}

// follow follows redirects to other origins without the secret, as far as the credential's rules allow. It
// returns the last response, which may be a redirect.
func (o *origins) follow(c *call, resp *http.Response) (*http.Response, error) {
	for hops := 0; isRedirect(resp); hops++ {
		from, method := resp.Request, resp.Request.Method
		if resp.StatusCode == http.StatusSeeOther && method != http.MethodHead {
			method = http.MethodGet
		}
		to, err := from.URL.Parse(resp.Header.Get("Location"))
		if err != nil || c.atOrigin(to) || !c.of.Follows(to) || method != http.MethodGet && method != http.MethodHead || mentions(to.String(), c.secret) {
			break
		}
		_ = resp.Body.Close()
		if hops == maxRedirects {
			return nil, problem.UpstreamRedirectRefused.Errorf("%s redirected more than %d times", c.origin.Host, maxRedirects)
		}
		trusted, err := c.n.secrets.Trusts(to, c.of.FleetManaged)
		if err != nil {
			return nil, err
		}
		next := (&http.Request{Method: method, URL: to, Header: http.Header{}}).WithContext(from.Context())
		for name, values := range from.Header {
			if slices.Contains(downloadHeaders, name) && !has(values, c.secret) {
				next.Header[name] = values
			}
		}
		if resp, err = o.by(poolKey{trusted: trusted}).RoundTrip(next); err != nil {
			return nil, err
		}
	}
	return resp, nil
}

// mentions reports whether a part of a URL contains secret, percent-encoded or not.
func mentions(text, secret string) bool {
	if strings.Contains(text, secret) {
		return true
	}
	decoded, err := url.PathUnescape(text)
	return err == nil && strings.Contains(decoded, secret)
}
