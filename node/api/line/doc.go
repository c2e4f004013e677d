// Package line implements a framed connection that carries one message stream.
//
// It is an alternative to HTTP/2, whose framing, flow control and goroutines cost more than
// a busy agent's messages do. The client sends an HTTP/1.1 upgrade request, and both sides
// switch to frames after the 101 response:
//
//	POST /quorate.v1.Work/Session HTTP/1.1
//	Connection: Upgrade
//	Upgrade: quorate-line
//
// A frame consists of a type byte, a four-byte big-endian length and the payload:
//
//	0  message: encoded with Connect's "proto" codec
//	1  end of stream: a quorate.v1.Problem, or empty on success
//	2  heartbeat: empty
//
// A peer that sends nothing within the read timeout is considered dead. The timeout applies
// only during reads, so a busy reader does not time out a healthy peer.
//
// The package starts no goroutines. Heartbeats are sent from a timer callback.
package line
