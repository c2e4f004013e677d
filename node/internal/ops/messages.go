package ops

import (
	"context"
	"reflect"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/problem"
)

// envelope is a message body. Unknown fields are ignored, as the Works With Agents format requires.
type envelope struct{ api.Envelope }

func (e *envelope) readBody(b []byte) error {
	if bad := text.Take(b, &e.Envelope); bad != nil {
		return bad
	}
	return nil
}

func (*envelope) shown() reflect.Type { return reflect.TypeFor[api.Envelope]() }

type messageQuery struct {
	Recipient string    `query:"recipient"`
	TaskID    string    `query:"task_id"`
	Since     time.Time `query:"since"`
	Limit     int       `query:"limit"`
}

// messageTable returns the messaging operations.
func messageTable(b Backend) []Operation {
	return []Operation{
		row("POST", "/v1/messages", "send_message", "Send a message to an agent or person. It stays in the inbox until it is marked as read or expires.", Submit,
			func(ctx context.Context, in struct{ Body envelope }) (api.Sent, error) {
				return b.SendMessage(ctx, in.Body.Envelope)
			}).fleetScoped(),
		row("GET", "/v1/messages", "list_messages", "List a recipient's unread messages, oldest first, without marking them as read.", Look,
			func(ctx context.Context, q messageQuery) (api.MessageList, error) {
				return b.Messages(ctx, api.MessageFilter(q))
			}).fleetScoped(),
		row("POST", "/v1/messages/read", "read_messages", "Mark a recipient's messages as read, which deletes them.", Submit,
			func(ctx context.Context, in struct{ Body api.MessagesRead }) (none, error) {
				return none{}, b.ReadMessages(ctx, in.Body)
			}).fleetScoped(),
	}
}

// checkSelfOrActAs returns an error unless the caller is authenticated as who or may act as an agent with
// that ID.
func checkSelfOrActAs(ctx context.Context, who string) error {
	if c := api.CallerOf(ctx); c.Proven() && c.Name == who {
		return nil
	}
	return CheckActAs(ctx, who)
}

func (g *guard) SendMessage(ctx context.Context, in api.Envelope) (api.Sent, error) {
	if c := api.CallerOf(ctx); in.Sender.Person != "" && c.Proven() && c.Name != in.Sender.Person {
		return api.Sent{}, problem.AgentNotYours(c.Name, in.Sender.Person, []string{c.Name})
	}
	if in.Sender.AgentID != "" {
		if err := checkSelfOrActAs(ctx, in.Sender.AgentID); err != nil {
			return api.Sent{}, err
		}
	}
	return g.Backend.SendMessage(ctx, in)
}

func (g *guard) Messages(ctx context.Context, f api.MessageFilter) (api.MessageList, error) {
	if err := checkSelfOrActAs(ctx, f.Recipient); err != nil {
		return api.MessageList{}, err
	}
	return g.Backend.Messages(ctx, f)
}

func (g *guard) ReadMessages(ctx context.Context, r api.MessagesRead) error {
	if err := checkSelfOrActAs(ctx, r.Recipient); err != nil {
		return err
	}
	return g.Backend.ReadMessages(ctx, r)
}
