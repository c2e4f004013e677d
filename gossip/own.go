package gossip

import (
	"bufio"
	"context"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
)

// resolveTime bounds DNS lookups while determining this host's address. Seeds that do not resolve
// in time are ignored.
const resolveTime = 2 * time.Second

// OwnIP returns the IP at which other nodes can reach this host. It prefers the source address for
// traffic to the seeds, then the only non-loopback address, then the address on the default route.
// In the last case, others lists the remaining candidates. Without a network it returns 127.0.0.1.
func OwnIP(ctx context.Context, seeds []string) (own netip.Addr, others []netip.Addr) {
	if own, known := IPTowards(ctx, seeds); known {
		return own, nil
	}
	return choose(hostIPs(), defaultInterface())
}

// IPTowards returns the local IP that is itself a seed, or else the source IP for packets to a
// seed. known is false if no seed resolves and has a route.
func IPTowards(ctx context.Context, seeds []string) (own netip.Addr, known bool) {
	here, far := HostIPs(), resolveAll(ctx, seeds)
	for _, ip := range far {
		if slices.Contains(here, ip) {
			return ip, true
		}
	}
	for _, ip := range far {
		if from := sourceAddr(ip); from.IsValid() && !from.IsUnspecified() {
			return from, true
		}
	}
	return netip.Addr{}, false
}

// Lookup resolves the host in a host:port address. It returns nil if the lookup fails.
func Lookup(ctx context.Context, addr string) []netip.Addr { return resolveAll(ctx, []string{addr}) }

// HostIPs returns this host's global unicast addresses.
func HostIPs() (out []netip.Addr) {
	addrs, _ := net.InterfaceAddrs() // on error, callers fall back to loopback
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().IsGlobalUnicast() {
			out = append(out, p.Addr().Unmap())
		}
	}
	return out
}

// advertised returns the address to advertise. It is an IP because memberlist does not support host
// names.
func (g *Gossip) advertised(bound *net.TCPAddr) netip.AddrPort {
	at := netip.AddrPortFrom(bound.AddrPort().Addr().Unmap(), uint16(bound.Port))
	host, port, _ := net.SplitHostPort(g.cfg.AdvertiseAddr) // validated by config
	if n, err := net.LookupPort("tcp", port); err == nil && n != 0 {
		at = netip.AddrPortFrom(at.Addr(), uint16(n))
	}
	if host == "" && !at.Addr().IsUnspecified() {
		return at
	}
	if ip, err := netip.ParseAddr(host); err == nil && !ip.IsUnspecified() {
		return netip.AddrPortFrom(ip, at.Port())
	}
	if ips := resolveAll(context.Background(), []string{g.cfg.AdvertiseAddr}); len(ips) > 0 {
		return netip.AddrPortFrom(ips[0], at.Port())
	}
	own, _ := OwnIP(context.Background(), g.cfg.Seeds)
	if host != "" {
		g.logs.warn("advertised name "+host+" does not resolve yet; advertising this host's IP instead", "told", own.String())
	}
	return netip.AddrPortFrom(own, at.Port())
}

// hostIP is a global unicast address of this host and its interface name.
type hostIP struct {
	ip   netip.Addr
	name string
}

// hostIPs returns the addresses of all interfaces that are up, IPv4 first.
func hostIPs() (out []hostIP) {
	all, _ := net.Interfaces() // on error, callers fall back to loopback
	for _, i := range all {
		addrs, _ := i.Addrs()
		for _, a := range addrs {
			p, err := netip.ParsePrefix(a.String())
			if err == nil && i.Flags&net.FlagUp != 0 && p.Addr().IsGlobalUnicast() {
				out = append(out, hostIP{p.Addr().Unmap(), i.Name})
			}
		}
	}
	slices.SortStableFunc(out, func(a, b hostIP) int { return a.ip.BitLen() - b.ip.BitLen() })
	return out
}

// choose returns the only address, or the one on the default route's interface.
func choose(here []hostIP, route string) (own netip.Addr, others []netip.Addr) {
	if len(here) == 0 {
		return netip.AddrFrom4([4]byte{127, 0, 0, 1}), nil
	}
	here = slices.DeleteFunc(slices.Clone(here), func(h hostIP) bool { return h.ip.BitLen() != here[0].ip.BitLen() })
	at := max(slices.IndexFunc(here, func(h hostIP) bool { return h.name == route }), 0)
	for i, h := range here {
		if i != at {
			others = append(others, h.ip)
		}
	}
	return here[at].ip, others
}

// sourceAddr returns the source address for packets to ip. It sends no packet.
func sourceAddr(ip netip.Addr) netip.Addr {
	c, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(ip, 9)))
	if err != nil {
		return netip.Addr{} // no route
	}
	defer c.Close()
	return c.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap()
}

// resolveAll resolves each host:port and returns the IPs in input order, with loopback addresses
// last.
func resolveAll(ctx context.Context, seeds []string) (out []netip.Addr) {
	ctx, cancel := context.WithTimeout(ctx, resolveTime)
	defer cancel()
	found := make([][]netip.Addr, len(seeds))
	var wg sync.WaitGroup
	for i, seed := range seeds {
		host, _, err := net.SplitHostPort(seed)
		if err != nil {
			continue
		}
		wg.Go(func() {
			ips, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host) // skip names that do not resolve
			found[i] = dropLoopback(host, ips)
		})
	}
	wg.Wait()
	for _, ip := range slices.Concat(found...) {
		out = append(out, ip.Unmap())
	}
	slices.SortStableFunc(out, func(a, b netip.Addr) int { return loopbackRank(a) - loopbackRank(b) })
	return out
}

// dropLoopback drops loopback results for names other than localhost, because /etc/hosts often maps a
// host's own name to loopback.
func dropLoopback(host string, ips []netip.Addr) []netip.Addr {
	_, err := netip.ParseAddr(host)
	named := err != nil && host != "localhost"
	return slices.DeleteFunc(ips, func(ip netip.Addr) bool { return named && ip.Unmap().IsLoopback() })
}

func loopbackRank(ip netip.Addr) int {
	if ip.IsLoopback() {
		return 1
	}
	return 0
}

// defaultInterface returns the interface of the IPv4 default route, or "" if it is unknown.
func defaultInterface() string {
	f, err := os.Open("/proc/net/route")
	if err != nil {
		return ""
	}
	defer f.Close()
	for lines := bufio.NewScanner(f); lines.Scan(); {
		if c := strings.Fields(lines.Text()); len(c) > 7 && c[1] == "00000000" && c[7] == "00000000" {
			return c[0]
		}
	}
	return ""
}
