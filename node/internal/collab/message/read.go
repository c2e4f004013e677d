package message

import (
	"context"
	"encoding/json"
	"maps"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// listRequest requests the messages of one recipient.
type listRequest struct {
	To     string        `json:"to"`
	Task   ledger.TaskID `json:"task,omitzero"`
	Since  int64         `json:"since,omitempty"`
	Limit  int           `json:"limit"`
	IDs    []string      `json:"ids,omitempty"`    // sorted; empty: all
	Fleets []string      `json:"fleets,omitempty"` // empty: all
	Hidden []string      `json:"hidden,omitempty"` // fleets to omit
}

func (q *listRequest) selectsFleet(fleet string) bool {
	return (len(q.Fleets) == 0 || slices.Contains(q.Fleets, fleet)) && !slices.Contains(q.Hidden, fleet)
}

func (q *listRequest) selectsID(id string) bool {
	_, listed := slices.BinarySearch(q.IDs, id)
	return listed || len(q.IDs) == 0
}

// unreadMessage is an unread message.
type unreadMessage struct {
	ID       string          `json:"id"`
	From     string          `json:"from"`
	Sent     int64           `json:"sent"`
	Envelope json.RawMessage `json:"envelope"`
	Fleet    string          `json:"fleet,omitempty"` // as stored in the ledger

	decoded api.Envelope // set by Messages.read
}

// listHere returns a superset of the requested messages: those without a stored fleet pass the
// fleet filter and do not count towards the limit.
func (n *Messages) listHere(ctx context.Context, q listRequest) (list []unreadMessage, err error) {
	m, err := n.CurrentShard(ctx, n.shardOf(q.To))
	if err != nil {
		return nil, err
	}
	m.View(func(t *task.Tasks) {
		t.Messages(q.To, func(m *task.Message) bool {
			if (q.Task.IsZero() || q.Task == m.Task) && m.SentMillis > q.Since && q.selectsID(m.ID) && (m.Fleet == "" || q.selectsFleet(m.Fleet)) {
				list = append(list, unreadMessage{ID: m.ID, From: m.From, Sent: m.SentMillis, Envelope: m.Envelope, Fleet: m.Fleet})
				if m.Fleet != "" {
					q.Limit--
				}
			}
			return q.Limit > 0
		})
	})
	return list, nil
}

// read returns the requested messages that the caller may read, in one fleet or in all.
func (n *Messages) read(ctx context.Context, fleet string, q listRequest) ([]unreadMessage, error) {
	c, limit := api.CallerOf(ctx), q.Limit
	if q.Hidden = c.Hidden(); c.Fleet != "" {
		q.Fleets = n.readableFleets(&c, q.To)
	}
	if fleet != "" {
		if !q.selectsFleet(fleet) {
			return nil, ops.ScopeFleet(ctx, &fleet)
		}
		q.Fleets = []string{fleet}
	}
	if n.FormatOf(spec.ControlShard) < ledger.Format3 { // an older leader applies the limit, but not the filters
		q.Limit = max(q.Limit, task.MaxMailbox)
	}
	all, err := route.Read(ctx, n.Router, n.shardOf(q.To), route.MethodMessages, q, n.listHere)
	if err != nil {
		return nil, problem.From(err)
	}
	var list []unreadMessage
	for _, m := range all {
		if m.decoded = n.envelopeOf(&m); q.selectsFleet(m.decoded.FleetID) && q.selectsID(m.ID) && len(list) < limit {
			list = append(list, m)
		}
	}
	return list, nil
}

func (n *Messages) envelopeOf(m *unreadMessage) (e api.Envelope) {
	_ = json.Unmarshal(text.Within(m.Envelope), &e) // a node marshaled it from an api.Envelope
	if e.Timestamp == nil {
		e.Timestamp = spec.TimePtr(m.Sent)
	}
	if m.Fleet != "" {
		e.FleetID = m.Fleet
	} else if e.FleetID == "" {
		e.FleetID = n.impliedFleet(&e)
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
	list, err := n.read(ctx, f.FleetID, q)
	for i := range list[:min(len(list), limit)] {
		out.Messages = append(out.Messages, list[i].decoded)
	}
	out.More = len(list) > limit
	return out, err
}

// Waiting returns a recipient's unread messages as inbox entries.
func (n *Messages) Waiting(ctx context.Context, who string, limit int) (out []api.Message, err error) {
	list, err := n.read(ctx, "", listRequest{To: who, Limit: limit})
	for i := range list {
		m := &list[i]
		out = append(out, api.Message{MessageID: m.ID, Kind: api.MessageEnvelope, From: m.From, SentAt: spec.TimeOf(m.Sent), Envelope: &m.decoded})
	}
	return out, err
}

// Read marks messages as read, which deletes them. It ignores those that the caller may not read.
func (n *Messages) Read(ctx context.Context, r api.MessagesRead) error {
	switch {
	case r.Recipient == "" || len(r.MessageIDs) == 0:
		return problem.InvalidMessage.Errorf("recipient and message_ids are required")
	case len(r.MessageIDs) > maxReadOnce:
		return problem.BatchTooLarge.Errorf("the request has %d messages; the limit is %d", len(r.MessageIDs), maxReadOnce)
	}
	if e := spec.CheckName(problem.InvalidMessage.Errorf, "recipient", r.Recipient); e != nil {
		return e
	}
	if err := n.Upgraded(ctx, "messages"); err != nil {
		return err
	}
	list, err := n.read(ctx, r.FleetID, listRequest{To: r.Recipient, IDs: slices.Sorted(slices.Values(r.MessageIDs)), Limit: 2 * maxReadOnce})
	if err != nil {
		return err
	}
	byFleet := map[string][]string{}
	for i := range list {
		byFleet[list[i].Fleet] = append(byFleet[list[i].Fleet], list[i].ID)
	}
	for _, fleet := range slices.Sorted(maps.Keys(byFleet)) {
		if _, err := n.do(ctx, r.Recipient, &task.MessageRead{To: r.Recipient, IDs: byFleet[fleet], Fleet: fleet}); err != nil {
			return err
		}
	}
	return nil
}
