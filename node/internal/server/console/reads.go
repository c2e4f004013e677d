package console

import (
	"net/http"
	"strings"
)

// Aliases holds the console's routes that the HTTP API serves under the same path below /v1/. The browser cannot ask the
// API itself, because only the console accepts its cookie.
var Aliases = map[string]func(*http.Request) *http.Request{"GET " + Prefix + "tasks/{id}/stream": toAPI, "GET " + Prefix + "tasks/{id}/files/{name}": toAPI}

// toAPI converts a request for an alias to the API request, which the API then authorizes.
func toAPI(r *http.Request) *http.Request {
	if c, err := r.Cookie(cookie); err == nil && r.Header.Get("Authorization") == "" {
		r = withBearer(r, c.Value)
	} else {
		r = r.Clone(r.Context())
	}
	r.URL.Path, r.URL.RawPath = "/v1/"+strings.TrimPrefix(r.URL.Path, Prefix), "/v1/"+strings.TrimPrefix(r.URL.EscapedPath(), Prefix)
	return r
}
