package node

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/gossip"
	"github.com/quorate/quorate/node/internal/cluster/address"
)

// A host may get its IP address after the node has started (at boot, or from a VPN), and the
// address may change later. A node with wildcard listeners then advertises the new address. A node
// with a fixed listen or advertise address keeps it. A node that advertises a DNS name follows that
// name.

// hostPollInterval is the interval between checks of the host's addresses.
const hostPollInterval = 3 * time.Second

// dnsPollInterval is the interval between DNS lookups of the advertised gossip name. Gossip carries only
// IP addresses; other nodes resolve the API and peer names themselves.
const dnsPollInterval = 10 * time.Second

// bound returns the node's listen addresses.
func (n *Node) bound() addresses { return addresses{n.APIAddr(), n.PeerAddr(), n.cfg.GossipAddr} }

// followHost watches for changes of the host's IP addresses until Close. The parameter here lists the current
// IP addresses, and the parameter told holds the advertised addresses derived from them. A node without a
// cluster also keeps checking until a seed's name resolves, because the route to the seed determines which of
// several local addresses to advertise.
func (n *Node) followHost(here []netip.Addr, told addresses) {
	if n.cfg.NoListen {
		return
	}
	b := n.bound()
	if !address.IsWildcard(b.api) && !address.IsWildcard(b.peer) && !address.IsWildcard(b.gossip) || n.cfg.GossipListener != nil { // restarting gossip would close that listener
		return
	}
	sure := false
	t := time.NewTicker(hostPollInterval)
	defer t.Stop()
	for {
		select {
		case <-n.ctx.Done():
			return
		case <-t.C:
		}
		now, forming := gossip.HostIPs(), n.core.Load() == nil && !n.gateway.Load()
		if slices.Equal(now, here) && (sure || !forming) {
			continue
		}
		if forming {
			_, sure = gossip.IPTowards(n.ctx, n.cfg.Join)
		}
		if len(now) == 0 || !(forming && sure) && !told.lost(now) {
			continue
		}
		if to := n.cfg.advertisedAddrs(n.ctx, b); to != told {
			n.advertised.Store(&to)
			if err := n.move(); err != nil {
				n.cfg.Logger.Warn("the host's address changed, but it cannot be advertised yet", "layer", "L3", "error", err)
				sure = false // retry
				continue
			}
			told = to
		}
		here = now
	}
}

// followName re-advertises the gossip address whenever the advertised DNS name resolves to a new IP
// address, until Close.
func (n *Node) followName(pause time.Duration, lookup func(context.Context, string) []netip.Addr) {
	given, _ := parseAdvertise(n.cfg.Advertise) // already checked by validate
	host, port, _ := net.SplitHostPort(given.gossip)
	if _, err := netip.ParseAddr(host); host == "" || err == nil || n.cfg.GossipListener != nil { // restarting gossip would close that listener
		return
	}
	t := time.NewTicker(pause)
	defer t.Stop()
	for again := false; ; {
		select {
		case <-n.ctx.Done():
			return
		case <-t.C:
		}
		at, err := netip.ParseAddrPort(n.GossipAddr())
		if err != nil {
			continue
		}
		if ips := lookup(n.ctx, given.gossip); !again && (len(ips) == 0 || slices.Contains(ips, at.Addr().Unmap())) {
			continue
		} else if len(ips) > 0 {
			told := *n.advertised.Load()
			told.gossip = net.JoinHostPort(ips[0].String(), port)
			n.advertised.Store(&told)
		}
		if err = n.move(); err != nil {
			n.cfg.Logger.Warn("the advertised name resolves to a new address, which cannot be advertised yet", "layer", "L3", "error", err)
		}
		again = err != nil
	}
}

// lost reports whether an advertised address is missing from the given list of the host's IP addresses. An
// address that was chosen while the host had no network also counts as missing.
func (a addresses) lost(here []netip.Addr) bool {
	return slices.ContainsFunc([]string{a.api, a.peer, a.gossip}, func(s string) bool {
		at, err := netip.ParseAddrPort(s)
		return err == nil && !slices.Contains(here, at.Addr().Unmap())
	})
}

// move restarts gossip to advertise the addresses in n.advertised.
func (n *Node) move() error {
	n.moving.Lock()
	defer n.moving.Unlock()
	told := n.advertised.Load()
	n.moved.Store(n.cfg.Now().UnixNano())
	n.bootstrapper.Move(told.peer)
	old := n.gossip.Load()
	_ = old.Leave(500 * time.Millisecond) // peers that miss this message drop the old address after a timeout
	if err := old.Close(); err != nil {
		return err
	}
	if err := n.openGossip(n.bootstrapper.Identity()); err != nil {
		return err
	}
	if n.ctx.Err() != nil {
		return n.gossip.Load().Close() // Close may have closed only the old instance
	}
	n.cfg.Logger.Info("the host's address changed; advertising the new address", "layer", "L3", "api", told.api, "peer", told.peer, "gossip", n.GossipAddr())
	if c := n.core.Load(); c != nil {
		c.registerAddrs(&n.advertised, Version())
	}
	return nil
}
