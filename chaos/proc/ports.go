package proc

import (
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
)

// Ports are allocated below the ephemeral range (32768 and up on Linux, 49152 and up on other
// systems), so that an outgoing connection cannot take a stopped node's port.
const (
	portMin   = 15000
	portMax   = 32000
	portBlock = 100 // ports that a process reserves at a time
)

// portPool is the port allocator. It never reuses a port, so a stopped node can restart on its own
// ports and its traffic never reaches another node. A process claims a block by listening on the
// block's first port until it exits.
var portPool struct {
	sync.Mutex
	next, end int
	blocks    []net.PacketConn
}

// Addrs returns n distinct loopback addresses on which both TCP and UDP are free.
func Addrs(n int) ([]string, error) {
	portPool.Lock()
	defer portPool.Unlock()
	addrs := make([]string, 0, n)
	for len(addrs) < n {
		if portPool.next == portPool.end && !takeBlock() {
			return nil, fmt.Errorf("proc: cannot find %d free ports between %d and %d", n, portMin, portMax)
		}
		if portFree(portPool.next) {
			addrs = append(addrs, loopback(portPool.next))
		}
		portPool.next++
	}
	return addrs, nil
}

// takeBlock claims a free block of ports. The caller must hold portPool's lock.
func takeBlock() bool {
	for _, i := range rand.Perm((portMax - portMin) / portBlock) {
		first := portMin + i*portBlock
		if c, err := net.ListenPacket("udp", loopback(first)); err == nil {
			portPool.blocks = append(portPool.blocks, c)
			portPool.next, portPool.end = first+1, first+portBlock
			return true
		}
	}
	return false
}

func portFree(port int) bool {
	addr := loopback(port)
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return false
	}
	defer l.Close()
	u, err := net.ListenPacket("udp", addr)
	if err != nil {
		return false
	}
	u.Close()
	return true
}

func loopback(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }
