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
	"github.com/quorate/quorate/node/internal/address"
)

// addresses are one node's three, each host:port.
type addresses struct{ api, peer, gossip string }

// parseAdvertise reads Config.Advertise: a host for all three, or some by name.
// What is not given stays empty; a port that is not given is 0.
func parseAdvertise(text string) (a addresses, err error) {
	for item := range strings.SplitSeq(text, ",") {
		if item = strings.TrimSpace(item); item == "" {
			continue
		}
		name, addr, named := strings.Cut(item, "=")
		if !named {
			addr = item
		}
		full, err := address.Told(addr, 0)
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
				return a, &api.AddressError{Text: text, Why: "nothing to advertise: want one HOST, or api=HOST:PORT,peer=HOST:PORT,gossip=HOST:PORT"}
			}
			a = addresses{full, full, full}
		}
	}
	return a, nil
}

// seeds reads the addresses to join. What is empty is none; what is no address
// stays, for validateAddresses to name it.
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

// validateAddresses checks where to listen, whom to join and what to advertise.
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
			errs = append(errs, fmt.Errorf("to join: %w", err))
		}
	}
	if _, err := parseAdvertise(c.Advertise); err != nil {
		errs = append(errs, fmt.Errorf("to advertise: %w", err))
	}
	return errs
}

// reached finds the addresses by which others reach this node: those that were
// given, those it listens on, or, when it listens everywhere, this host's.
func (c *Config) reached(ctx context.Context, bound addresses) addresses {
	given, _ := parseAdvertise(c.Advertise) // validate has read it

	var hosts []string // that other listeners are on, and others reach
	for _, a := range []string{bound.peer, bound.gossip, bound.api} {
		if !address.Everywhere(a) && !address.Loopback(a) {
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
		if address.Everywhere(bound) && len(hosts) == 0 {
			return address.Beside(bound, own())
		}
		return address.Beside(bound, hosts...)
	}
	near := sync.OnceValue(func() string { return c.ownHost(ctx, c.Join) })
	far := func() string { // nodes of one host may serve agents of others
		if h := near(); !address.Loopback(h) {
			return h
		}
		return c.ownHost(ctx, nil)
	}
	return addresses{tell(given.api, bound.api, far), tell(given.peer, bound.peer, near), tell(given.gossip, bound.gossip, near)}
}

// ownHost is this host's address, with a port that means nothing.
func (c *Config) ownHost(ctx context.Context, seeds []string) string {
	ip, others := gossip.OwnIP(ctx, seeds)
	if len(others) > 0 {
		c.Logger.Warn("this host has several addresses and tells the others one of them: --advertise names another", "layer", "L3", "told", ip.String(), "others", fmt.Sprint(others))
	}
	return netip.AddrPortFrom(ip, 0).String()
}
