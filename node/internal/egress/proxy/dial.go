package proxy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/quorate/quorate/node/internal/egress/dial"
	"github.com/quorate/quorate/node/internal/testhook"
)

// Timeouts for connecting to an origin.
const (
	dialWithin = 10 * time.Second // total, across all addresses
	addressFor = 4 * time.Second  // per address
)

// nonPublicError is the error for a host name that resolves only to non-public addresses.
type nonPublicError struct {
	host string
	addr netip.Addr
}

func (e *nonPublicError) Error() string {
	return fmt.Sprintf("%s resolves to %s, which is not a public address", e.host, e.addr)
}

// dialer connects to origins.
type dialer struct {
	net.Dialer
	hook   testhook.Dial
	lookup func(ctx context.Context, host string) ([]netip.Addr, error)
}

// DialContext resolves a name once, checks the addresses and connects only to those, which prevents DNS
// rebinding. It does not check IP literals or localhost, because they were configured explicitly.
func (d *dialer) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialWithin)
	defer cancel()
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	var list []netip.Addr
	if ip, err := netip.ParseAddr(host); err == nil {
		list = []netip.Addr{ip}
	} else if host == "localhost" {
		list = []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1}), netip.IPv6Loopback()}
	} else if list, err = d.resolve(ctx, host); err != nil {
		return nil, err
	}
	var failed error
	for _, ip := range list {
		one, cancel := context.WithTimeout(ctx, addressFor)
		c, err := d.hook.Or(&d.Dialer)(one, network, net.JoinHostPort(ip.String(), port))
		cancel()
		if err == nil {
			return c, nil
		}
		failed = errors.Join(failed, err)
	}
	return nil, failed
}

// resolve returns the public addresses of host.
func (d *dialer) resolve(ctx context.Context, host string) (open []netip.Addr, err error) {
	all, err := d.lookup(ctx, host)
	if err != nil {
		return nil, err
	}
	for _, ip := range all {
		if dial.Public(ip) {
			open = append(open, ip)
		}
	}
	switch {
	case len(all) == 0:
		return nil, fmt.Errorf("%s has no address", host)
	case len(open) == 0:
		return nil, &nonPublicError{host, all[0].Unmap()}
	}
	return open, nil
}
