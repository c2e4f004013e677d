package gossip

import (
	"net/netip"
	"slices"
)

// Unreached is a stricter [Gossip.Silent]. It returns the seeds that, in the latest attempt, did not
// resolve or had an address that did not respond. A name may stand for many nodes. One complete
// address family is enough, because a node advertises only one address.
func (g *Gossip) Unreached() []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(g.cfg.Seeds), func(name string) bool { return g.mu.complete[name] })
}

// noteComplete records the result of an attempt: each seed's addresses, and those that did not respond.
func (g *Gossip) noteComplete(resolved map[string][]string, failed []string) {
	complete := map[string]bool{}
	for name, addrs := range resolved {
		byFamily := map[bool]bool{} // by whether it is IPv4
		for _, addr := range addrs {
			at, _ := netip.ParseAddrPort(addr) // resolve returns only valid addresses
			ok, seen := byFamily[at.Addr().Is4()]
			byFamily[at.Addr().Is4()] = (ok || !seen) && !slices.Contains(failed, addr)
		}
		complete[name] = byFamily[true] || byFamily[false]
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.mu.complete = complete
}
