package faultnet

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

// socketOwners finds the process at the other end of a loopback connection. Nodes connect over TLS from
// ephemeral ports, so only the kernel knows which process that is.
//
// One scan of the processes' descriptors serves all connections that wait for it. A scan for each would delay
// handshakes until they time out, which causes more connections.
type socketOwners struct {
	mu      sync.Mutex        // guards the fields below, and is held during a scan
	scanned time.Time         // when the last scan began
	names   map[string]string // process names by descriptor target
}

// of returns the name of the owner among pids. On a system without Linux's /proc, it returns "".
func (o *socketOwners) of(c net.Conn, pids func() map[int]string) string {
	asked := time.Now()
	inode := queryInode(c.RemoteAddr().(*net.TCPAddr), c.LocalAddr().(*net.TCPAddr))
	for try := 0; inode == "" && try < 2; try++ { // a row can be missed if the table changes during a read
		inode = peerInode(c)
	}
	target := "socket:[" + inode + "]"
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.names[target] == "" && o.scanned.Before(asked) {
		o.scanned, o.names = time.Now(), map[string]string{}
		for pid, name := range pids() {
			fds, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid)) // the pattern is valid
			for _, fd := range fds {
				if link, err := os.Readlink(fd); err == nil {
					o.names[link] = name
				}
			}
		}
	}
	return o.names[target]
}

// peerInode reads the table of all sockets, which is much slower than queryInode.
func peerInode(c net.Conn) string {
	const localColumn, remoteColumn, inodeColumn = 1, 2, 9
	port := func(a net.Addr) string { return fmt.Sprintf(":%04X", a.(*net.TCPAddr).Port) }
	local, remote := port(c.RemoteAddr()), port(c.LocalAddr())
	table, err := os.ReadFile("/proc/net/tcp")
	if err != nil {
		return ""
	}
	for row := range strings.Lines(string(table)) {
		if !strings.Contains(row, local) {
			continue
		}
		if f := strings.Fields(row); len(f) > inodeColumn && strings.HasSuffix(f[localColumn], local) && strings.HasSuffix(f[remoteColumn], remote) {
			return f[inodeColumn]
		}
	}
	return ""
}
