package linkwire

import (
	"context"
	"net/http"
)

// A link reads only the length and the encoding of its hub's responses, and the other headers are a fifth of an idle
// link's traffic. A site's responses keep them, because its link may share a client with a worker, which needs the request ID.

type fromSiteKey struct{}

// WithFromSite returns a context in which [MarkFromSite] sets the given flag.
func WithFromSite(ctx context.Context, fromSite *bool) context.Context {
	return context.WithValue(ctx, fromSiteKey{}, fromSite)
}

// MarkFromSite records that a hub is serving the request of a site's link. The request's own goroutine must call it.
func MarkFromSite(ctx context.Context) {
	if fromSite, ok := ctx.Value(fromSiteKey{}).(*bool); ok {
		*fromSite = true
	}
}

// OmitUnread removes the headers that a link does not read from its hub's response.
func OmitUnread(h http.Header) {
	for _, name := range []string{"Content-Type", "Date", "X-Request-Id"} {
		h[name] = nil // net/http would add the first two if they were absent
	}
}
