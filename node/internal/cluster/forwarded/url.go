package forwarded

import (
	"cmp"
	"net/http"
	"net/url"
	"strings"

	"github.com/quorate/quorate/node/internal/cluster/pki"
)

// BaseURL returns the URL at which the client of r reaches this node or its reverse proxy. A client that forges the
// headers of a proxy misleads only itself.
func BaseURL(r *http.Request) string {
	u := url.URL{Scheme: "http", Host: cmp.Or(header(r, "Host"), r.Host)}
	if proto := header(r, "Proto"); strings.EqualFold(proto, "https") || proto == "" && pki.Encrypted(r) {
		u.Scheme = "https"
	}
	return u.String() + BasePath(r)
}

// BasePath returns the path under which a reverse proxy serves the API, or "".
func BasePath(r *http.Request) string {
	return strings.TrimSuffix("/"+strings.Trim(header(r, "Prefix"), "/"), "/")
}

func header(r *http.Request, name string) string {
	first, _, _ := strings.Cut(r.Header.Get("X-Forwarded-"+name), ",")
	return strings.TrimSpace(first)
}
