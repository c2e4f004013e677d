package proxy

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"testing"
)

// Only the public addresses of a name are used. The dial hook records them and opens no connection.
func TestPrivateAddressesAreBlocked(t *testing.T) {
	for second, want := range map[string][]string{"::1": nil, "9.9.9.9": {"9.9.9.9:443"}} {
		var tried []string
		d := dialer{
			lookup: func(context.Context, string) ([]netip.Addr, error) {
				return []netip.Addr{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr(second)}, nil
			},
			hook: func(_ context.Context, _, addr string) (net.Conn, error) {
				tried = append(tried, addr)
				return nil, errors.ErrUnsupported
			},
		}
		_, err := d.DialContext(t.Context(), "tcp", "api.example:443")
		if _, blocked := errors.AsType[*nonPublicError](err); blocked != (want == nil) || !slices.Equal(tried, want) {
			t.Errorf("%s: tried %v: %v", second, tried, err)
		}
	}
}
