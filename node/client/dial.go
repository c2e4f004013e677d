package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"syscall"
	"time"
)

type dialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

const dialTimeout = 2 * time.Second

// boundedDial applies dialTimeout to dial. A nil dial uses the system's network.
func boundedDial(dial dialFunc) dialFunc {
	if dial == nil {
		return (&net.Dialer{Timeout: dialTimeout, KeepAlive: 15 * time.Second}).DialContext
	}
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		return dial(ctx, network, addr)
	}
}

// defaultAddress is the API address of the first node of quorate dev.
const defaultAddress = "127.0.0.1:7700"

// explainRefusal adds the remedy to the error of a refused connection to the default address. Requests,
// streams and relays all connect through dial, so their errors and log records all contain it.
func explainRefusal(dial dialFunc) dialFunc {
	const refusedOnWindows = syscall.Errno(10061) // WSAECONNREFUSED
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if addr == defaultAddress && (errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, refusedOnWindows)) {
			err = fmt.Errorf("%w; no node is running at this default address. Start a local cluster with `quorate dev`, "+
				"which most commands need first, or select another cluster with --api, QUORATE_API or `quorate login`", err)
		}
		return conn, err
	}
}

func (c *Client) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	return (*c.dialer)(ctx, network, addr)
}

// SetDial sets how the relay opens connections, like [Config.Dial]. Call it
// before the first request.
func (m *Relay) SetDial(dial func(ctx context.Context, network, addr string) (net.Conn, error)) {
	dial = boundedDial(dial)
	m.next.DialContext, m.streams.DialContext = dial, dial
}
