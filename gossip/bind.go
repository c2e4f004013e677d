package gossip

import (
	"errors"
	"net"
	"syscall"
)

const (
	// bindTries limits attempts to find a port that is free for both TCP and UDP.
	bindTries = 10
	// receiveBytes is the requested size of the UDP receive buffer.
	receiveBytes = 2 << 20
)

// bind listens on the same TCP and UDP port. Port 0 selects a free port.
func bind(at *net.TCPAddr) (net.Listener, net.PacketConn, error) {
	for try := 1; ; try++ {
		l, err := net.ListenTCP("tcp", at)
		if err != nil {
			return nil, nil, err
		}
		p, err := net.ListenUDP("udp", &net.UDPAddr{IP: at.IP, Port: l.Addr().(*net.TCPAddr).Port, Zone: at.Zone})
		if err == nil {
			for n := receiveBytes; n > 0 && p.SetReadBuffer(n) != nil; n /= 2 { // halve the size until the OS accepts it
			}
			return l, p, nil
		}
		_ = l.Close() // report the UDP error instead
		if at.Port != 0 || try == bindTries || !errors.Is(err, syscall.EADDRINUSE) {
			return nil, nil, err
		}
	}
}
