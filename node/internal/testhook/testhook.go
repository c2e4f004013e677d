package testhook

import (
	"context"
	"net"
	"time"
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
	// Thresholds lowers sizes, so that a small workload reaches the code of a large one.
	Thresholds Thresholds
	// AnyDiskBudget lifts the minimum of the disk budget.
	AnyDiskBudget bool
	// HostMemory replaces the size of the host's memory.
	HostMemory int64
	// NoBlockCache makes every read of a row reach the disk, as in a database that is much larger than its cache.
	NoBlockCache bool
	// Tick and ElectionTicks replace the raft tick interval and lengthen the election timeout.
	Tick          time.Duration
	ElectionTicks int
	// HealthyFor and PingAfter replace the constants of those names.
	HealthyFor, PingAfter time.Duration
	// Archives injects a failure between the steps of archiving.
	Archives func(step string) error
	// Proxy is a proxy.Config with shorter timeouts.
	Proxy any
	// WrapTaskMachine is a func(raftstore.Machine) raftstore.Machine that observes a task shard's state machine.
	WrapTaskMachine any
}

// Package node sets these functions. Their types cannot name it, because it
// imports this package.
var (
	// Of returns the hooks of a *node.Config.
	Of func(config any) *Hooks
	// Inspect returns the private parts of a *node.Node.
	Inspect func(node any) Parts
	// Resources returns the *resource.Store of a *node.Node that is a member.
	Resources func(node any) any
)

// Parts is the private state of a node.
type Parts struct {
	Config   any   // *node.Config, with the defaults
	Ring     any   // *keyring.Ring
	Router   any   // *route.Router; nil if the node is no member
	Services []any // in start order
}

// Service returns the service of type T of a *node.Node, or the zero value if the node is no member.
func Service[T any](node any) (none T) {
	for _, s := range Inspect(node).Services {
		if found, ok := s.(T); ok {
			return found
		}
	}
	return none
}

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
