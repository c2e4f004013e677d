package address

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/node/api"
)

// ParseAdvertised parses an advertised address. It rejects wildcard addresses.
func ParseAdvertised(text string, port int) (string, error) {
	addr, err := api.Address(text, port)
	if err == nil && IsWildcard(addr) {
		err = &api.AddressError{Text: text, Why: "a wildcard address, which is valid for listening but cannot be advertised"}
	}
	return addr, err
}

// IsWildcard reports whether addr is a wildcard address, which other hosts cannot dial.
func IsWildcard(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	ip, _ := netip.ParseAddr(host)
	return err == nil && (host == "" || ip.IsValid() && ip.Unmap().IsUnspecified())
}

// IsLoopback reports whether addr is a loopback IP and port.
func IsLoopback(addr string) bool {
	ip, err := netip.ParseAddrPort(addr)
	return err == nil && ip.Addr().Unmap().IsLoopback()
}

// ResolveWildcard returns addr unless it is a wildcard address. In that case it combines addr's port with the
// first non-wildcard host among the remaining arguments, which are addresses of the same node. It returns ""
// if there is no such host.
func ResolveWildcard(addr string, others ...string) string {
	if !IsWildcard(addr) {
		return addr
	}
	_, port, _ := net.SplitHostPort(addr)
	for _, o := range others {
		if host, _, err := net.SplitHostPort(o); err == nil && !IsWildcard(o) {
			return net.JoinHostPort(host, port)
		}
	}
	return ""
}

// lookupTimeout is the DNS lookup timeout.
const lookupTimeout = 2 * time.Second

// Same reports whether two addresses have the same port and resolve to a common IP.
func Same(ctx context.Context, a, b string) bool {
	hostA, portA, errA := net.SplitHostPort(a)
	hostB, portB, errB := net.SplitHostPort(b)
	if errA != nil || errB != nil || portA != portB {
		return a == b
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	ips, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", hostA) // a failed lookup means no match
	others, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", hostB)
	return slices.ContainsFunc(ips, func(ip netip.Addr) bool {
		return slices.ContainsFunc(others, func(o netip.Addr) bool { return o.Unmap() == ip.Unmap() })
	})
}
