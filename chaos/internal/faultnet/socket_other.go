//go:build !linux

package faultnet

import "net"

func queryInode(_, _ *net.TCPAddr) string { return "" }
