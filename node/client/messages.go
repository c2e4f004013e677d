package client

import (
	"context"
	"strconv"
	"time"

	"github.com/quorate/quorate/node/api"
)

// SendMessage sends a message to the inbox of an agent or a person. It generates a message ID if m
// has none, so that a retry after a lost response is safe.
func (c *Client) SendMessage(ctx context.Context, m api.Envelope) (api.Sent, error) {
	if m.MessageID == "" {
		m.MessageID = newKey()
	}
	return post[api.Sent](ctx, c, requestTimeout, "/v1/messages", m)
}

// Messages lists a recipient's unread messages without marking them as read.
func (c *Client) Messages(ctx context.Context, f api.MessageFilter) (api.MessageList, error) {
	q := query("recipient", f.Recipient, "task_id", f.TaskID, "fleet_id", f.FleetID)
	if !f.Since.IsZero() {
		q.Set("since", f.Since.Format(time.RFC3339))
	}
	if f.Limit > 0 {
		q.Set("limit", strconv.Itoa(f.Limit))
	}
	return get[api.MessageList](ctx, c, requestTimeout, "/v1/messages", q)
}

// ReadMessages marks a recipient's messages as read, which deletes them.
func (c *Client) ReadMessages(ctx context.Context, recipient string, ids ...string) error {
	return c.ReadFleetMessages(ctx, "", recipient, ids...)
}

// ReadFleetMessages is like [Client.ReadMessages], but only for the recipient's inbox in one fleet.
// An empty fleet selects every fleet that the caller may access.
func (c *Client) ReadFleetMessages(ctx context.Context, fleet, recipient string, ids ...string) error {
	return c.call(ctx, requestTimeout, "POST", "/v1/messages/read", api.MessagesRead{Recipient: recipient, MessageIDs: ids, FleetID: fleet}, nil)
}
