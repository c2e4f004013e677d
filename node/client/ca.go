package client

import (
	"context"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api/authority"
)

// rawBody is a response body that is not JSON.
type rawBody []byte

// ClusterCA returns the certificate of the cluster's CA as PEM. During a key rotation, it returns the
// certificates of both keys. The call needs no token. The result is only as trustworthy as the
// connection, so pin the CA's fingerprint (authority.Pin) or use the admin socket.
func (c *Client) ClusterCA(ctx context.Context) ([]byte, error) {
	return get[rawBody](ctx, c, requestTimeout, "/ca.pem", nil)
}

// withPinHints returns the ALPN protocols for an HTTP/1.1 connection that keeps the pinned CAs in
// offered; see authority.HintPrefix. It returns nil if there are none.
func withPinHints(offered []string) []string {
	hints := slices.DeleteFunc(slices.Clone(offered), func(p string) bool { return !strings.HasPrefix(p, authority.HintPrefix) })
	if len(hints) == 0 {
		return nil
	}
	return append(hints, "http/1.1")
}
