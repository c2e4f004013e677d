package gossip

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"strings"
	"time"
)

// memberlist rejects a node with a different cluster name by closing the connection. A proxy whose
// backend is not up yet does the same. To distinguish the two, this package first sends a
// memberlist error message, which the dialing node can decode.

// Leading bytes of memberlist streams.
const (
	errorByte = 13  // error message
	labelByte = 244 // label, followed by a one-byte length and the text
)

// rejectTimeout bounds the wait for a rejected node to read the reason.
const rejectTimeout = time.Second

// inboundConn is an inbound connection. It is not safe for concurrent use.
type inboundConn struct {
	net.Conn
	cluster string        // this node's label
	keys    func() string // see Config.DescribeKeys
	head    []byte        // first bytes received, up to the maximum label size
	wrote   bool          // Write was called
}

// Read implements net.Conn.
func (c *inboundConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if room := 2 + 255 - len(c.head); room > 0 {
		c.head = append(c.head, b[:min(n, room)]...)
	}
	return n, err
}

// Write implements net.Conn.
func (c *inboundConn) Write(b []byte) (int, error) {
	c.wrote = true
	return c.Conn.Write(b)
}

// Close implements net.Conn. If the remote label differs, it first sends the reason for the
// rejection.
func (c *inboundConn) Close() error {
	switch label, ok := labelOf(c.head); {
	case !ok || label == c.cluster || c.wrote:
	case label == keysLabel && c.keys != nil:
		text := c.keys()
		c.refuse(keysPrefix + text[:min(len(text), maxKeysText)])
	default:
		c.refuse(fmt.Sprintf("remote node belongs to cluster %q, not %q", c.cluster, label))
	}
	return c.Conn.Close()
}

// refuse sends the reason and drains the connection, so that closing it does not discard the
// response.
func (c *inboundConn) refuse(why string) {
	_ = c.Conn.SetDeadline(time.Now().Add(rejectTimeout)) // fails only if the connection is closed
	if _, err := c.Conn.Write(errorMessage(why)); err != nil {
		return
	}
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok && half.CloseWrite() == nil {
		_, _ = io.Copy(io.Discard, c.Conn) // until EOF or the deadline
	}
}

// labelOf parses the label at the start of a stream.
func labelOf(head []byte) (string, bool) {
	if len(head) < 2 || head[0] != labelByte || len(head) < 2+int(head[1]) {
		return "", false
	}
	return string(head[2 : 2+int(head[1])]), true
}

// errorMessage encodes errorByte followed by {"Error": why} in MessagePack.
func errorMessage(why string) []byte {
	b := append([]byte{errorByte, 0x81, 0xa5}, "Error"...)
	b = binary.BigEndian.AppendUint16(append(b, 0xda), uint16(len(why)))
	return append(b, why...)
}

// keyMismatch is part of memberlist's error for a message that none of the keys decrypts.
const keyMismatch = "could decrypt the message"

// refusals are substrings of memberlist errors that indicate an explicit rejection. A closed
// connection alone does not count, because it may come from a proxy.
var refusals = []string{"remote error: ", keyMismatch, "encryption is not configured", "remote state is not encrypted", errForeign.Error()}

// isRefusal reports whether err is an explicit rejection, as opposed to an unreachable or slow node
// or a dropped connection.
func isRefusal(err error) bool {
	for _, s := range refusals {
		if strings.Contains(err.Error(), s) {
			return true
		}
	}
	return false
}
