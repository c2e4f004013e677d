// Package inproc connects a client to a server in the same process, without a socket.
//
// Unlike [net.Pipe], a connection buffers its writes. Protocols that were written for TCP rely on that when both
// ends write at once.
package inproc
