package memnet

import (
	"bytes"
	"net"
	"net/netip"
)

type packetConn struct {
	socket
	queue []datagram
}

type datagram struct {
	from net.Addr
	data []byte
}

func (p *packetConn) LocalAddr() net.Addr { return net.UDPAddrFromAddrPort(p.local) }

func (p *packetConn) ReadFrom(b []byte) (int, net.Addr, error) {
	p.changed.L.Lock()
	defer p.changed.L.Unlock()
	if err := p.await("read", func() bool { return len(p.queue) > 0 }); err != nil {
		return 0, nil, err
	}
	d := p.queue[0]
	p.queue = p.queue[1:]
	return copy(b, d.data), d.from, nil
}

func (p *packetConn) WriteTo(b []byte, addr net.Addr) (int, error) {
	at, err := netip.ParseAddrPort(addr.String())
	if err != nil {
		return 0, err
	}
	n := p.host.net
	n.mu.Lock()
	defer n.mu.Unlock()
	if err := p.check("write", p.writeDeadline); err != nil {
		return 0, err
	}
	p.host.sent += len(b) + udpHeaders
	if h := n.hosts[at.Addr()]; h != nil && n.passes(p.host, h) {
		if to := h.packets[at.Port()]; to != nil {
			to.queue = append(to.queue, datagram{p.LocalAddr(), bytes.Clone(b)})
			to.changed.Broadcast()
		}
	}
	return len(b), nil
}

func (p *packetConn) Close() error { return p.update(p.close) }

func (p *packetConn) close() {
	if !p.closed {
		p.closed = true
		delete(p.host.packets, p.local.Port())
		p.changed.Broadcast()
	}
}
