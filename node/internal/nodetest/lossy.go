package nodetest

import (
	"context"
	"io"
	"net"
	"sync/atomic"
)

// LossyDialer opens connections that can break after a request has been served, and before its response is read.
type LossyDialer struct {
	Host *Host

	toLose   atomic.Int64
	lost     atomic.Int64
	received atomic.Int64
}

// Lose drops the responses to the next count requests. A TLS handshake counts as a request.
func (d *LossyDialer) Lose(count int) { d.toLose.Store(int64(count)) }

// Lost returns the number of responses that were dropped.
func (d *LossyDialer) Lost() int { return int(d.lost.Load()) }

// Received returns the number of bytes that the dialer's connections have read.
func (d *LossyDialer) Received() int { return int(d.received.Load()) }

// Dial connects from the dialer's host.
func (d *LossyDialer) Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := d.Host.Dial(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return &lossyConn{Conn: conn, dialer: d}, nil
}

type lossyConn struct {
	net.Conn
	dialer *LossyDialer
	doomed atomic.Bool
}

func (c *lossyConn) Write(p []byte) (int, error) {
	if !c.doomed.Load() && c.dialer.toLose.Add(-1) >= 0 {
		c.doomed.Store(true)
	}
	return c.Conn.Write(p)
}

func (c *lossyConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.dialer.received.Add(int64(n))
	if n > 0 && c.doomed.Load() {
		c.dialer.lost.Add(1)
		_ = c.Close()
		return 0, io.ErrUnexpectedEOF
	}
	return n, err
}
