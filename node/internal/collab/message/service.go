package message

import (
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

const (
	defaultTTL     = time.Hour
	personTTL      = 7 * 24 * time.Hour // long enough to outlast a weekend
	maxTTL         = 30 * 24 * time.Hour
	expiryInterval = time.Second
	version        = "1.0"
	maxReadOnce    = 1024
)

var types = []string{"request", "response", "event", "error", "heartbeat"}

// Messages sends, lists and expires messages.
type Messages struct{ *route.Router }

// New returns a Messages and registers its RPC handler.
func New(r *route.Router) *Messages {
	n := &Messages{r}
	route.Handle(r, route.MethodMessages, n.listHere)
	return n
}

// Run starts the loop that expires messages on the shards that this node leads.
func (n *Messages) Run() {
	n.Loop(func() {
		n.Every(expiryInterval, func() {
			now := n.LedgerMillis()
			for shard, r := range *n.Replicas.Of.Load() {
				if ends := r.Machine.Inboxes.Ends.Load(); ends != 0 && ends <= now {
					if leader, _ := n.Leaders.Of(shard); leader == n.ID.RaftID {
						n.Propose(shard, []ledger.Command{&ledger.MessagesDue{}})
					}
				}
			}
		})
	})
}

// shardOf returns the shard that stores a recipient's messages. The mapping must never change.
func (n *Messages) shardOf(who string) uint32 { return n.KeyShard("", "mail\x00"+who) }

// Send queues a message for an agent or a person.
func (n *Messages) Send(ctx context.Context, in api.Envelope) (api.Sent, error) {
	none := api.Sent{}
	if e := n.complete(&in); e != nil {
		return none, e
	}
	if err := n.CheckControl(ctx, func() error { return n.checkRecipient(in.Recipient.AgentID) }); err != nil {
		return none, err
	}
	c := &ledger.MessageSend{ID: in.MessageID, To: in.Recipient.Name(), From: in.Sender.Name(), Millis: int64(in.TTLSeconds * 1000)}
	if in.TaskID != "" {
		id, err := n.TaskID(in.TaskID)
		if err != nil {
			return none, err
		}
		c.Task = id
	}
	b, err := json.Marshal(&in)
	if err != nil {
		return none, problem.InvalidMessage.Errorf("message.payload: %v", err)
	}
	if c.Envelope = b; len(b) > ledger.MaxMessageBytes {
		return none, problem.InvalidMessage.Errorf("the message has %d bytes and the limit is %d; store the content elsewhere and send a reference", len(b), ledger.MaxMessageBytes)
	}
	if err := n.Upgraded(ctx, "messages"); err != nil {
		return none, err
	}
	if _, err := n.do(ctx, c.To, c); err != nil {
		return none, err
	}
	return api.Sent{MessageID: c.ID, Status: "queued"}, nil
}

func (n *Messages) do(ctx context.Context, who string, c ledger.Command) (ledger.Outcome, error) {
	return n.Commit(ctx, n.shardOf(who), c, problem.RefusedMessage)
}

// checkRecipient rejects an agent that is not registered. agent is empty if the recipient is a person.
func (n *Messages) checkRecipient(agent string) error {
	known := true
	if agent != "" {
		n.Control.View(func(c *ledger.Control) { _, known = c.Agent(agent) })
	}
	if !known {
		return problem.UnknownRecipient.Errorf("there is no agent %s", agent)
	}
	return nil
}

// complete validates a message and fills in defaults. A retry with the same message ID gets the
// same defaults.
func (n *Messages) complete(in *api.Envelope) *api.Error {
	for _, who := range [...]struct {
		field string
		is    *api.Correspondent
	}{{"sender", &in.Sender}, {"recipient", &in.Recipient}} {
		if (who.is.AgentID == "") == (who.is.Person == "") {
			return problem.InvalidMessage.Errorf("%s: set exactly one of agent_id and person", who.field)
		}
		if e := spec.CheckName(problem.InvalidMessage.Errorf, who.field, who.is.Name()); e != nil {
			return e
		}
	}
	if in.Version == "" {
		in.Version = version
	}
	if in.MessageID == "" {
		in.MessageID = strconv.FormatUint(n.Random(), 36) + strconv.FormatUint(n.Random(), 36)
	}
	if in.Message.Type == "" {
		in.Message.Type = "event"
	}
	if in.Message.Intent == "" {
		in.Message.Intent = "notify"
	}
	if in.TTLSeconds == 0 {
		if in.TTLSeconds = defaultTTL.Seconds(); in.Recipient.Person != "" {
			in.TTLSeconds = personTTL.Seconds()
		}
	}
	return check(in)
}

func check(in *api.Envelope) *api.Error {
	switch {
	case in.Version != version:
		return problem.InvalidMessage.Errorf("version %.16q: want %s", in.Version, version)
	case !slices.Contains(types, in.Message.Type):
		return problem.InvalidMessage.Errorf("message.type %.64q: want one of %v", in.Message.Type, types)
	case !spec.Between(in.TTLSeconds, time.Second, maxTTL):
		return problem.InvalidMessage.Errorf("ttl_seconds %g must be between 1 and %g", in.TTLSeconds, maxTTL.Seconds())
	}
	if in.Message.Payload != nil {
		if f := text.JSON(in.Message.Payload); f != nil {
			return problem.InvalidMessage.Errorf("message.payload, %v", f)
		}
	}
	for _, f := range [...]struct{ field, name string }{{"message_id", in.MessageID}, {"correlation_id", in.CorrelationID}, {"message.intent", in.Message.Intent}, {"recipient.channel", in.Recipient.Channel}} {
		if e := spec.CheckName(problem.InvalidMessage.Errorf, f.field, f.name); e != nil {
			return e
		}
	}
	return nil
}

// listRequest requests the messages of one recipient.
type listRequest struct {
	To    string        `json:"to"`
	Task  ledger.TaskID `json:"task,omitzero"`
	Since int64         `json:"since,omitempty"`
	Limit int           `json:"limit"`
}

// unreadMessage is an unread message.
type unreadMessage struct {
	ID       string          `json:"id"`
	From     string          `json:"from"`
	Sent     int64           `json:"sent"`
	Envelope json.RawMessage `json:"envelope"`
}

func (n *Messages) listHere(ctx context.Context, q listRequest) (list []unreadMessage, err error) {
	shard := n.shardOf(q.To)
	m, err := n.CurrentShard(ctx, shard)
	if err != nil {
		return nil, err
	}
	m.View(func(t *ledger.Tasks) {
		t.Messages(q.To, func(m *ledger.Message) bool {
			if (q.Task.IsZero() || q.Task == m.Task) && m.SentMillis > q.Since {
				list = append(list, unreadMessage{m.ID, m.From, m.SentMillis, m.Envelope})
			}
			return len(list) < q.Limit
		})
	})
	return list, nil
}

func (n *Messages) read(ctx context.Context, q listRequest) ([]unreadMessage, error) {
	list, err := route.Read(ctx, n.Router, n.shardOf(q.To), route.MethodMessages, q, n.listHere)
	if err != nil {
		return nil, problem.From(err)
	}
	return list, nil
}

func (w *unreadMessage) envelope() (e api.Envelope) {
	_ = json.Unmarshal(text.Within(w.Envelope), &e) // a node marshaled it from an api.Envelope
	if e.Timestamp == nil {
		e.Timestamp = spec.TimePtr(w.Sent)
	}
	return e
}

// List returns a recipient's unread messages without marking them read.
func (n *Messages) List(ctx context.Context, f api.MessageFilter) (api.MessageList, error) {
	out := api.MessageList{Messages: []api.Envelope{}}
	limit, err := problem.PageLimit(f.Limit)
	if err != nil {
		return out, err
	}
	if f.Recipient == "" {
		return out, problem.InvalidMessage.Errorf("recipient is required")
	}
	q := listRequest{To: f.Recipient, Limit: limit + 1}
	if !f.Since.IsZero() {
		q.Since = f.Since.UnixMilli()
	}
	if f.TaskID != "" {
		if q.Task, err = n.TaskID(f.TaskID); err != nil {
			return out, err
		}
	}
	list, err := n.read(ctx, q)
	for i := range list[:min(len(list), limit)] {
		out.Messages = append(out.Messages, list[i].envelope())
	}
	out.More = len(list) > limit
	return out, err
}

// Waiting returns a recipient's unread messages as inbox entries.
func (n *Messages) Waiting(ctx context.Context, who string, limit int) (out []api.Message, err error) {
	list, err := n.read(ctx, listRequest{To: who, Limit: limit})
	for i := range list {
		e := list[i].envelope()
		out = append(out, api.Message{MessageID: list[i].ID, Kind: api.MessageEnvelope, From: list[i].From, SentAt: spec.TimeOf(list[i].Sent), Envelope: &e})
	}
	return out, err
}

// Read marks messages as read, which deletes them.
func (n *Messages) Read(ctx context.Context, r api.MessagesRead) error {
	switch {
	case r.Recipient == "" || len(r.MessageIDs) == 0:
		return problem.InvalidMessage.Errorf("recipient and message_ids are required")
	case len(r.MessageIDs) > maxReadOnce:
		return problem.BatchTooLarge.Errorf("the request has %d messages; the limit is %d", len(r.MessageIDs), maxReadOnce)
	}
	if err := n.Upgraded(ctx, "messages"); err != nil {
		return err
	}
	_, err := n.do(ctx, r.Recipient, &ledger.MessageRead{To: r.Recipient, IDs: r.MessageIDs})
	return err
}
