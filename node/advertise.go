package node

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync"

	"github.com/quorate/quorate/gossip"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/address"
)

// addresses holds a node's three addresses, each as host:port.
type addresses struct{ api, peer, gossip string }

// parseAdvertise parses Config.Advertise: one host for all three addresses, or a list of named
// addresses. An omitted address stays empty, and an omitted port is 0.
func parseAdvertise(text string) (a addresses, err error) {
	for item := range strings.SplitSeq(text, ",") {
		if item = strings.TrimSpace(item); item == "" {
			continue
		}
		name, addr, named := strings.Cut(item, "=")
		if !named {
			addr = item
		}
		full, err := address.ParseAdvertised(addr, 0)
		if err != nil {
			return a, err
		}
		switch strings.TrimSpace(name) {
		case "api":
			a.api = full
		case "peer":
			a.peer = full
		case "gossip":
			a.gossip = full
		default:
			if _, port, _ := net.SplitHostPort(full); named || port != "0" || a != (addresses{}) {
				return a, &api.AddressError{Text: text, Why: "not a valid address to advertise: use one HOST, or api=HOST:PORT,peer=HOST:PORT,gossip=HOST:PORT"}
			}
			a = addresses{full, full, full}
		}
	}
	return a, nil
}

// seeds normalizes the list of addresses to join. It drops empty entries. It keeps invalid entries, so that
// validateAddresses can report them.
func seeds(list []string) (out []string) {
	for _, s := range list {
		if s = strings.TrimSpace(s); s == "" {
			continue
		}
		if full, err := api.Address(s, api.GossipPort); err == nil {
			s = full
		}
		out = append(out, s)
	}
	return out
}

// validateAddresses checks the listen, join and advertise addresses.
func (c *Config) validateAddresses() (errs []error) {
	if _, err := c.decideSecurity(); err != nil {
		errs = append(errs, err)
	}
	for _, a := range []struct{ name, addr string }{{"api", c.APIAddr}, {"peer", c.PeerAddr}, {"gossip", c.GossipAddr}} {
		if _, err := api.Address(a.addr, 0); err != nil {
			errs = append(errs, fmt.Errorf("%s address %w", a.name, err))
		}
	}
	for _, s := range c.Join {
		if _, err := api.Address(s, 0); err != nil {
			errs = append(errs, fmt.Errorf("join address: %w", err))
		}
	}
	if _, err := parseAdvertise(c.Advertise); err != nil {
		errs = append(errs, fmt.Errorf("advertise address: %w", err))
	}
	return errs
}

// advertisedAddrs returns the addresses to advertise. It prefers the configured address, then the listen
// address, and uses the host's IP address for a wildcard listener.
func (c *Config) advertisedAddrs(ctx context.Context, bound addresses) addresses {
	given, _ := parseAdvertise(c.Advertise) // already checked by validate

	var hosts []string // listen addresses that are reachable from other hosts
	for _, a := range []string{bound.peer, bound.gossip, bound.api} {
		if !address.IsWildcard(a) && !address.IsLoopback(a) {
			hosts = append(hosts, a)
		}
	}
	tell := func(given, bound string, own func() string) string {
		host, port, _ := net.SplitHostPort(given)
		if port == "0" {
			_, port, _ = net.SplitHostPort(bound)
		}
		if given != "" {
			return net.JoinHostPort(host, port)
		}
		if address.IsWildcard(bound) && len(hosts) == 0 {
			return address.ResolveWildcard(bound, own())
		}
		return address.ResolveWildcard(bound, hosts...)
	}
	near := sync.OnceValue(func() string { return c.ownHost(ctx, c.Join) })
	far := func() string { // agents may be remote even if all nodes share a host
		if h := near(); !address.IsLoopback(h) {
			return h
		}
		return c.ownHost(ctx, nil)
	}
	return addresses{tell(given.api, bound.api, far), tell(given.peer, bound.peer, near), tell(given.gossip, bound.gossip, near)}
}

// ownHost returns this host's IP address with a placeholder port.
func (c *Config) ownHost(ctx context.Context, seeds []string) string {
	ip, others := gossip.OwnIP(ctx, seeds)
	if len(others) > 0 {
		c.Logger.Warn("this host has several addresses and advertises one of them; use --advertise to choose another", "layer", "L3", "told", ip.String(), "others", fmt.Sprint(others))
	}
	return netip.AddrPortFrom(ip, 0).String()
}
