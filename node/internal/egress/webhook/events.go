package webhook

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/audit"
)

// webhook is a webhook's configuration as stored in the ledger.
type webhook struct {
	URL     string   `json:"url"`
	Events  []string `json:"events,omitempty"`
	States  []string `json:"states,omitempty"`
	Action  string   `json:"action,omitempty"`
	Target  string   `json:"target,omitempty"`
	AgentID string   `json:"agent_id,omitempty"`
	Listed  bool     `json:"listed,omitempty"` // configured by an administrator; see notification.listed

	// IDSuffix ends the ID of each event, and never changes.
	IDSuffix string `json:"id_suffix,omitempty"`

	RetrySeconds int `json:"retry_seconds,omitempty"`
	// The last OldSecretBytes of the outlet's secret are the previous secret, which also signs until
	// OldSecretUntil, in Unix milliseconds.
	OldSecretBytes int   `json:"old_secret_bytes,omitempty"`
	OldSecretUntil int64 `json:"old_secret_until,omitempty"`
}

func configOf(x *control.Outlet) *webhook {
	h := new(webhook)
	_ = json.Unmarshal(x.About, h) // encoded by PutWebhook
	return h
}

func (h *webhook) wants(fleet string, r *api.Record) bool {
	is := func(want, have string) bool { return want == "" || want == have }
	return is(fleet, r.FleetID) && (h.Action == "" || task.ActionCovers(h.Action, r.Action)) && is(h.Target, r.Target) && is(h.AgentID, r.AgentID) &&
		(len(h.Events) == 0 || slices.Contains(h.Events, r.Verb)) && (len(h.States) == 0 || enters(r, h.States))
}

// undoCauses maps the verbs that start a workflow's rollback to the state that it would have without undo steps.
var undoCauses = map[string]string{ledger.VerbFail: "failed", ledger.VerbExpire: "failed", ledger.VerbTimeout: "timed_out", ledger.VerbCancel: "cancelled"}

// enters reports whether a task enters one of the states. The cause of a rollback counts too, or adding an undo step
// to a workflow would silence the events about its failures.
func enters(r *api.Record, states []string) bool {
	caused := r.To == "rolling_back" && slices.Contains(states, undoCauses[r.Verb])
	return r.To != r.From && (caused || slices.Contains(states, r.To))
}

// retryPeriod returns how long an event is retried before it becomes a dead letter.
func (h *webhook) retryPeriod() time.Duration {
	if h.RetrySeconds == 0 {
		return giveUpAfter
	}
	return time.Duration(h.RetrySeconds) * time.Second
}

var (
	errPruned   = errors.New("the event's audit record was pruned")
	errUnwanted = errors.New("the event no longer matches the webhook's filters")
)

func positionBefore(e *control.Undelivered) audit.Position {
	return audit.Position{Seq: e.Seq - 1, Offset: e.Offset, Hash: e.Previous}
}

// recordOf reads an undelivered event's audit record.
func (n *Service) recordOf(ctx context.Context, e *control.Undelivered) (found *api.Record, err error) {
	lost, err := n.audit.After(ctx, e.Shard, positionBefore(e), func(r *api.Record, _ audit.Position) bool {
		found = r
		return false
	})
	switch {
	case lost > 0:
		return nil, errPruned
	case err != nil:
		return nil, err
	case found == nil || found.Seq != e.Seq:
		return nil, errors.New("this node cannot find the event's audit record")
	}
	return found, nil
}

// sendEvent makes one delivery attempt.
func (n *Service) sendEvent(ctx context.Context, x *control.Outlet, h *webhook, r *api.Record) error {
	secrets, err := n.signingSecrets(x, h)
	if err != nil {
		return err
	}
	id, err := n.eventID(r.Shard, r.Seq, r.Index)
	if err != nil {
		return err
	}
	id += h.IDSuffix
	name := x.Name[len(classWebhook):]
	b, err := json.Marshal(api.WebhookEvent{ID: id, Webhook: name, Record: *r})
	if err != nil {
		return errors.New("cannot encode the event")
	}
	return n.post(ctx, &notification{url: h.URL, id: id, secrets: secrets, body: b, listed: h.Listed, pool: x.Name})
}
