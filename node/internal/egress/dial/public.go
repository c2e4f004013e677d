package dial

import "net/netip"

// reservedNetworks lists the non-public networks that package netip does not classify: "this network",
// carrier-grade NAT, protocol assignments, documentation and benchmarking ranges, IPv4 translation
// and relay ranges, reserved ranges, and cloud platform services.
var reservedNetworks = func() (list []netip.Prefix) {
	for _, s := range []string{"0.0.0.0/8", "100.64.0.0/10", "192.0.0.0/24", "192.0.2.0/24", "192.88.99.0/24", "198.18.0.0/15", "198.51.100.0/24", "203.0.113.0/24", "240.0.0.0/4",
		"168.63.129.16/32", "::/96", "64:ff9b::/96", "64:ff9b:1::/48", "100::/64", "2001::/23", "2001:db8::/32", "2002::/16", "fec0::/10"} {
		list = append(list, netip.MustParsePrefix(s))
	}
	return list
}()

// Public reports whether ip is a public Internet address.
func Public(ip netip.Addr) bool {
	ip = ip.Unmap().WithZone("") // strip the zone, because Prefix.Contains is false for zoned addresses
	if !ip.IsGlobalUnicast() || ip.IsPrivate() {
		return false
	}
	for _, p := range reservedNetworks {
		if p.Contains(ip) {
			return false
		}
	}
	return true
}
