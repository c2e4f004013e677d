package dial

import (
	"net/netip"
	"strings"
	"testing"
)

// This test only classifies addresses and opens no connection.
func TestPublic(t *testing.T) {
	for want, list := range map[bool]string{
		true: "9.9.9.9 93.184.216.34 100.128.0.1 168.63.129.17 2620:fe::fe",
		false: `127.0.0.1 10.1.2.3 172.16.0.1 192.168.0.1 100.64.0.1 169.254.169.254 168.63.129.16 192.88.99.1 0.0.0.0 0.1.2.3
			192.0.0.1 192.0.2.1 198.18.0.1 198.51.100.1 203.0.113.1 224.0.0.1 240.0.0.1 255.255.255.255
			:: ::1 ::7f00:1 fe80::1 fd00::1 fec0::1 ff02::1 64:ff9b::7f00:1 64:ff9b:1::1 100::1 2001:0:1:: 2001:db8::1 2002:7f00:1::`,
	} {
		for s := range strings.FieldsSeq(list) {
			ip := netip.MustParseAddr(s)
			mapped := netip.AddrFrom16(ip.As16())
			for _, form := range []netip.Addr{ip, mapped, mapped.WithZone("eth0")} {
				if Public(form) != want {
					t.Errorf("Public(%s) is not %t", form, want)
				}
			}
		}
	}
	if Public(netip.Addr{}) {
		t.Error("the zero address is public")
	}
}
