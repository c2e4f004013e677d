package gossip

import (
	"net/netip"
	"slices"
	"testing"
)

// A loopback seed address implies that all nodes are on this host. A host name does not, because it
// may resolve to loopback only here.
func TestOwnIPTowardsSeeds(t *testing.T) {
	alone, _ := OwnIP(t.Context(), nil)
	for seed, want := range map[string]netip.Addr{
		"127.0.0.1:7702":                      netip.MustParseAddr("127.0.0.1"),
		"127.0.0.3:7702":                      netip.MustParseAddr("127.0.0.1"),
		"localhost:7702":                      netip.MustParseAddr("127.0.0.1"),
		"[::ffff:127.0.0.1]:1":                netip.MustParseAddr("127.0.0.1"),
		"no port":                             alone,
		netip.AddrPortFrom(alone, 1).String(): alone,
	} {
		if own, others := OwnIP(t.Context(), []string{seed}); own != want && !(own.IsLoopback() && want.IsLoopback()) {
			t.Errorf("IPTowards(%s) = %v, %v, want %v", seed, own, others, want)
		}
	}
}

func TestLoopbackHostNameIsIgnored(t *testing.T) {
	for host, want := range map[string]int{"n1": 1, "localhost": 2, "127.0.1.1": 2, "::1": 2} {
		if got := dropLoopback(host, []netip.Addr{netip.MustParseAddr("127.0.1.1"), netip.MustParseAddr("10.0.0.1")}); len(got) != want {
			t.Errorf("%s: %v", host, got)
		}
	}
}

func TestChooseOwnIP(t *testing.T) {
	eth, docker, six := hostIP{netip.MustParseAddr("10.0.0.5"), "eth0"}, hostIP{netip.MustParseAddr("172.17.0.1"), "docker0"}, hostIP{netip.MustParseAddr("fd00::5"), "eth0"}
	for _, x := range []struct {
		here   []hostIP
		route  string
		want   string
		others int
	}{
		{nil, "", "127.0.0.1", 0},
		{[]hostIP{eth, six}, "", "10.0.0.5", 0},
		{[]hostIP{six}, "", "fd00::5", 0},
		{[]hostIP{docker, eth, six}, "eth0", "10.0.0.5", 1},
		{[]hostIP{docker, eth}, "", "172.17.0.1", 1},
	} {
		own, others := choose(x.here, x.route)
		if own.String() != x.want || len(others) != x.others || slices.Contains(others, own) {
			t.Errorf("addresses %v with default interface %q: got %v and %v, want %s", x.here, x.route, own, others, x.want)
		}
	}
}
