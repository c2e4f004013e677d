package testhook

import (
	"context"
	"net"
)

// Hooks are the settings of a node that only tests change.
type Hooks struct {
	Dial Dial
	// Listen opens the API's socket. Unlike with Config.APIListener, the node adds TLS.
	Listen func(network, addr string) (net.Listener, error)
	// MaxFormat returns the newest ledger format that the node claims to support.
	MaxFormat func() uint8
	// LogRetain is the number of raft log entries to keep; a small one forces snapshots.
	LogRetain uint64
	// AnyDiskBudget lifts the minimum of the disk budget.
	AnyDiskBudget bool
	// HostMemory replaces the size of the host's memory.
	HostMemory int64
	// NoBlockCache makes every read of a row reach the disk, as in a database that is much larger than its cache.
	NoBlockCache bool
}

// Package node sets these functions. Their types cannot name it, because it
// imports this package.
var (
	// Install applies hooks to a *node.Config.
	Install func(config any, h Hooks)
	// Router returns the *route.Router of a *node.Node, or nil if it is no member.
	Router func(node any) any
	// Resources returns the *resource.Store of a *node.Node that is a member.
	Resources func(node any) any
)

// Dial opens a connection on a test's network.
type Dial func(ctx context.Context, network, addr string) (net.Conn, error)

// Or returns d.DialContext if dial is nil. Otherwise it returns dial, subject
// to the timeout and the address filter of d.
func (dial Dial) Or(d *net.Dialer) Dial {
	if dial == nil {
		return d.DialContext
	}
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		if d.Control != nil {
			if err := d.Control(network, addr, nil); err != nil {
				return nil, &net.OpError{Op: "dial", Net: network, Err: err}
			}
		}
		if d.Timeout > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, d.Timeout)
			defer cancel()
		}
		return dial(ctx, network, addr)
	}
}
