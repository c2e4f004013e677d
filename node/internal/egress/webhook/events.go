package webhook

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/audit"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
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
}

func (h *webhook) wants(fleet string, r *api.Record) bool {
	is := func(want, have string) bool { return want == "" || want == have }
	return is(fleet, r.FleetID) && (h.Action == "" || ledger.ActionCovers(h.Action, r.Action)) && is(h.Target, r.Target) && is(h.AgentID, r.AgentID) &&
		(len(h.Events) == 0 || slices.Contains(h.Events, r.Verb)) && (len(h.States) == 0 || r.To != r.From && slices.Contains(h.States, r.To))
}

const (
	batchEvents    = 64      // maximum events in flight
	batchRecords   = 1 << 14 // maximum records scanned per batch
	cursorInterval = time.Minute
	unreadTries    = 6 // failed reads (about a minute) before records are skipped
)

// batch holds the next events to deliver and the cursor after them.
type batch struct {
	events []api.Record
	to     audit.Position
	lost   uint64
	seen   int
}

func (n *Service) next(ctx context.Context, h *webhook, fleet string, shard uint32, from audit.Position) (b batch, err error) {
	b.to = from
	b.lost, err = n.audit.After(ctx, shard, from, func(r *api.Record, next audit.Position) bool {
		if b.to, b.seen = next, b.seen+1; h.wants(fleet, r) {
			b.events = append(b.events, *r)
		}
		return len(b.events) < batchEvents && b.seen < batchRecords
	})
	return b, err
}

// runWebhook delivers a shard's matching audit records to a webhook.
func (n *Service) runWebhook(ctx context.Context, x *ledger.Outlet, shard uint32) {
	h := new(webhook)
	if json.Unmarshal(x.About, h) != nil {
		return // written by a newer release
	}
	s, ok := n.cursorOf(x.Name, shard)
	noted, unread := time.Now(), uint64(0)
	for ok && ctx.Err() == nil {
		wake := n.Applied.Next()
		b, err := n.next(ctx, h, x.Fleet, shard, audit.Position{Seq: s.Seq, Offset: s.Offset, Hash: s.Hash})
		if err != nil {
			if unread++; ctx.Err() == nil {
				n.Cfg.Logger.Warn("webhook delivery is stalled: cannot read audit records", "layer", "L2", "webhook", x.Name, "shard", shard, "error", err)
				route.Sleep(ctx, backoffAfter(unread))
			}
			if unread == unreadTries { // the journal may have been replaced by a restore; skip to its end
				end := n.audit.End(shard)
				s.Seq, s.Offset, s.Hash, unread = end.Seq, end.Offset, end.Hash, 0
			}
			continue
		}
		unread = 0
		if len(b.events) > 0 && !n.deliver(ctx, x, h, b.events, &s) {
			return
		}
		s.Seq, s.Offset, s.Hash, s.Lost = b.to.Seq, b.to.Offset, b.to.Hash, s.Lost+b.lost
		if len(b.events) > 0 || b.seen > 0 && time.Since(noted) > cursorInterval {
			s.Tries, s.Millis, s.Why = 0, 0, ""
			ok, noted = n.saveCursor(ctx, x.Name, s), time.Now()
		}
		if b.seen == 0 {
			look := time.NewTimer(pollInterval) // some records, such as rejections, do not signal Applied
			select {
			case <-wake:
			case <-look.C:
			case <-ctx.Done():
			}
			look.Stop()
		}
	}
}

// deliver sends events until each is accepted or dropped. Events of one task are sent in order, and
// different tasks concurrently. It returns false if ctx is done.
func (n *Service) deliver(ctx context.Context, x *ledger.Outlet, h *webhook, events []api.Record, s *ledger.Sent) bool {
	var order []string
	of := map[string][]api.Record{}
	for _, r := range events {
		if of[r.TaskID] == nil {
			order = append(order, r.TaskID)
		}
		of[r.TaskID] = append(of[r.TaskID], r)
	}
	var mu sync.Mutex // guards s
	var wg contain.Group
	for _, id := range order {
		wg.Go(func() {
			for i := range of[id] {
				n.deliverEvent(ctx, x, h, &of[id][i], s, &mu)
			}
		})
	}
	wg.Wait()
	return ctx.Err() == nil
}

// deliverEvent retries one event until it is accepted or dropped. It records failures in the cursor s and
// saves the cursor, so that the next leader can continue from there.
func (n *Service) deliverEvent(ctx context.Context, x *ledger.Outlet, h *webhook, r *api.Record, s *ledger.Sent, mu *sync.Mutex) {
	own := ledger.Sent{}
	if mu.Lock(); s.Tries > 0 { // delivery to this destination has already failed, under the previous leader or for another event
		own.Tries, own.Millis = 1, s.Millis
	}
	mu.Unlock()
	for ctx.Err() == nil {
		err := contain.Call(n.Cfg.Logger, "webhook", func() error { return n.sendEvent(ctx, x, h, r) })
		if err == nil || ctx.Err() != nil {
			return
		}
		n.failed(&own, err)
		mu.Lock()
		if own.Tries > s.Tries {
			s.Tries, s.Millis, s.Why = own.Tries, own.Millis, own.Why
			told := *s
			mu.Unlock()
			n.saveCursor(ctx, x.Name, told)
		} else {
			mu.Unlock()
		}
		if shouldGiveUp(r.Time.UnixMilli(), n.LedgerMillis(), own.Tries, err) {
			mu.Lock()
			s.Lost++
			mu.Unlock()
			n.Cfg.Logger.Warn("dropping webhook event after failed deliveries", "layer", "L2", "webhook", x.Name, "shard", r.Shard, "seq", r.Seq, "error", err)
			return
		}
		route.Sleep(ctx, backoffAfter(own.Tries))
	}
}

func (n *Service) sendEvent(ctx context.Context, x *ledger.Outlet, h *webhook, r *api.Record) error {
	secret, err := n.Secret(x)
	if err != nil {
		return err
	}
	id, err := n.eventID(r)
	if err != nil {
		return err
	}
	name := x.Name[len(classWebhook):]
	b, err := json.Marshal(api.WebhookEvent{ID: id, Webhook: name, Record: *r})
	if err != nil {
		return errors.New("cannot encode the event")
	}
	return n.post(ctx, &notification{url: h.URL, id: id, secret: secret, body: b, listed: h.Listed})
}
