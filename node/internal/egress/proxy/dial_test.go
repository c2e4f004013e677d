package proxy

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"testing"
)

// A name that resolves only to private addresses is blocked. If it also has a public address, only
// that one is allowed. This test dials nothing.
func TestPrivateAddressesAreBlocked(t *testing.T) {
	for _, c := range []struct {
		leads, open string // resolved addresses, and the allowed one
	}{
		{leads: "127.0.0.1"},
		{leads: "::1"},
		{leads: "::ffff:127.0.0.1"},
		{leads: "10.1.2.3"},
		{leads: "192.168.0.1"},
		{leads: "172.16.0.1"},
		{leads: "100.64.0.1"},
		{leads: "169.254.169.254"},
		{leads: "168.63.129.16"},
		{leads: "0.0.0.0"},
		{leads: "::"},
		{leads: "fe80::1"},
		{leads: "fd00::1"},
		{leads: "fec0::1"},
		{leads: "224.0.0.1"},
		{leads: "255.255.255.255"},
		{leads: "64:ff9b::7f00:1"},
		{leads: "2002:7f00:1::"},
		{leads: "9.9.9.9", open: "9.9.9.9"},
		{leads: "2620:fe::fe", open: "2620:fe::fe"},
	} {
		inside := netip.MustParseAddr("10.0.0.1")
		d := dialer{lookup: func(context.Context, string) ([]netip.Addr, error) {
			return []netip.Addr{inside, netip.MustParseAddr(c.leads)}, nil
		}}
		got, err := d.resolve(t.Context(), "api.example")
		var inner *nonPublicError
		switch {
		case c.open == "" && (!errors.As(err, &inner) || inner.host != "api.example"):
			t.Errorf("%s: %v, %v", c.leads, got, err)
		case c.open != "" && (err != nil || len(got) != 1 || got[0].String() != c.open):
			t.Errorf("%s: %v, %v", c.leads, got, err)
		}
	}
	d := dialer{lookup: func(context.Context, string) ([]netip.Addr, error) { return []netip.Addr{netip.IPv6Loopback()}, nil }}
	if c, err := d.DialContext(t.Context(), "tcp", net.JoinHostPort("api.example", "443")); err == nil {
		c.Close()
		t.Error("a name that leads to this host was called")
	}
}
