//go:build !linux

package harness

import "net"

func segments(*net.TCPConn) int64 { return 0 }
