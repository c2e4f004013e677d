package faultnet

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
)

// socketOwner returns the name of the process in pids that holds the other end of a loopback connection.
// Nodes connect over TLS from ephemeral ports, so only the kernel knows which process that is. On a system
// without Linux's /proc, it returns "".
func socketOwner(c net.Conn, pids map[int]string) string {
	inode := peerInode(c)
	if inode == "" {
		inode = peerInode(c) // read again: a row can be missed if the table changes during a read
	}
	for pid, name := range pids {
		fds, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid)) // the pattern is valid
		for _, fd := range fds {
			if link, err := os.Readlink(fd); err == nil && link == "socket:["+inode+"]" {
				return name
			}
		}
	}
	return ""
}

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
