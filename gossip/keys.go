package gossip

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"strings"
	"time"
)

// A node whose key is rejected cannot decrypt the rejection. To find out why, it opens a stream
// with the label keysLabel, and the other node rejects that stream in plain text.

// keysLabel is not a valid cluster name, and keysPrefix distinguishes the response from other rejections.
const (
	keysLabel  = "\x00keys"
	keysPrefix = "keys: "
)

// maxKeysText limits the result of Config.DescribeKeys. A longer one is truncated.
const maxKeysText = 16 << 10

// IsKeyMismatch reports whether an error passed to [Config.OnRefused] means that the nodes share no key.
func IsKeyMismatch(err error) bool { return strings.Contains(err.Error(), keyMismatch) }

// KeysAt returns the result of [Config.DescribeKeys] on the node at addr. The response is not authenticated.
func (g *Gossip) KeysAt(addr string) (string, error) {
	ctx, cancel := context.WithTimeout(g.ctx, streamTimeout)
	defer cancel()
	c, err := g.dial(ctx, "tcp", addr)
	if err != nil {
		return "", fmt.Errorf("gossip: keys: %w", err)
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(streamTimeout)) // fails only if the connection is closed
	if _, err := c.Write(append([]byte{labelByte, byte(len(keysLabel))}, keysLabel...)); err != nil {
		return "", fmt.Errorf("gossip: keys: %w", err)
	}
	b, err := io.ReadAll(io.LimitReader(c, 2*maxKeysText))
	_, text, ok := bytes.Cut(b, []byte(keysPrefix))
	switch {
	case ok:
		return string(text), nil
	case err != nil:
		return "", fmt.Errorf("gossip: keys: %w", err)
	}
	return "", fmt.Errorf("gossip: keys: the node at %s does not describe its keys", addr)
}
