package client

import (
	"net"
	"syscall"
	"testing"
)

// reservePort binds a closed listener's address until the test ends, and refuses connections to it.
// An agent keeps dialing a node that has vanished. If the fake node of a parallel test got the same
// port, that test would receive the agent's session in place of its own.
func reservePort(t *testing.T, addr net.Addr) {
	socket, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	syscall.CloseOnExec(socket)
	t.Cleanup(func() { _ = syscall.Close(socket) })
	// The listener's connections are still open, so the address is in use.
	if err := syscall.SetsockoptInt(socket, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1); err != nil {
		t.Fatal(err)
	}
	tcp := addr.(*net.TCPAddr)
	if err := syscall.Bind(socket, &syscall.SockaddrInet4{Port: tcp.Port, Addr: [4]byte(tcp.IP.To4())}); err != nil {
		t.Logf("the port %d is not reserved: %v", tcp.Port, err)
	}
}
