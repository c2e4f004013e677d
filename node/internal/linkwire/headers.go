package linkwire

import (
	"context"
	"net/http"
	"slices"
)

// The headers that neither a link nor its hub reads are a fifth of an idle link's traffic. A reverse proxy may depend on
// them, so they are omitted only if the link asks for that, and it asks only if no proxy can read its messages.

// terse is the preference (RFC 7240) for a response without those headers. A hub before 0.5.0 ignores it.
const terse = "terse"

type pinnedKey struct{}

// WithPinnedCA returns a context for the calls of a link that trusts only its hub's own CA. That CA issues certificates
// only to nodes, so no proxy can terminate the link's TLS.
func WithPinnedCA(ctx context.Context) context.Context {
	return context.WithValue(ctx, pinnedKey{}, true)
}

// ShortenRequest omits a request's User-Agent and asks for a short response, if only the hub can read the request.
func ShortenRequest(req *http.Request) {
	if req.URL.Scheme == "https" && req.Context().Value(pinnedKey{}) != nil {
		req.Header.Set("User-Agent", "") // net/http would add it if it were absent
		req.Header.Add("Prefer", terse)
	}
}

// WantsShortResponse reports whether [ShortenRequest] has changed a request.
func WantsShortResponse(req *http.Request) bool {
	return slices.Contains(req.Header.Values("Prefer"), terse)
}

// OmitUnread removes the headers that a link does not read from its hub's response.
func OmitUnread(h http.Header) {
	for _, name := range []string{"Content-Type", "Date", "X-Request-Id"} {
		h[name] = nil // net/http would add the first two if they were absent
	}
}
