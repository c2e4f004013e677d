package node

import (
	"context"

	"github.com/quorate/quorate/node/api"
)

// SendMessage sends a message to an agent or a person.
func (n *Node) SendMessage(ctx context.Context, in api.Envelope) (api.Sent, error) {
	return on(n, func(c *core) (api.Sent, error) { return c.messages.Send(ctx, in) })
}

// Messages lists a recipient's unread messages.
func (n *Node) Messages(ctx context.Context, f api.MessageFilter) (api.MessageList, error) {
	return on(n, func(c *core) (api.MessageList, error) { return c.messages.List(ctx, f) })
}

// ReadMessages marks messages as read.
func (n *Node) ReadMessages(ctx context.Context, r api.MessagesRead) error {
	_, err := on(n, func(c *core) (struct{}, error) { return struct{}{}, c.messages.Read(ctx, r) })
	return err
}
