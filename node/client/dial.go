package client

import (
	"context"
	"net"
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

func (c *Client) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	return (*c.dialer)(ctx, network, addr)
}

// SetDial sets how the relay opens connections, like [Config.Dial]. Call it
// before the first request.
func (m *Relay) SetDial(dial func(ctx context.Context, network, addr string) (net.Conn, error)) {
	dial = boundedDial(dial)
	m.next.DialContext, m.streams.DialContext = dial, dial
}
