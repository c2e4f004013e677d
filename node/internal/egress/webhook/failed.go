package webhook

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// eachFailed calls fn for each of a webhook's undelivered events, except those whose first attempt is in progress.
// It omits events of a fleet that the webhook no longer belongs to.
func eachFailed(c *control.Control, x *control.Outlet, fn func(e *control.Undelivered, state string)) {
	retrying := map[string]bool{} // by task
	for _, e := range c.Undelivered(x.Name) {
		switch {
		case x.Fleet != "" && x.Fleet != e.Fleet:
		case e.Dead:
			fn(e, api.EventDead)
		case e.Why != "":
			retrying[e.Task] = true
			fn(e, api.EventRetrying)
		case e.Task != "" && retrying[e.Task]:
			fn(e, api.EventWaiting)
		}
	}
}

// failedEvents returns a webhook's failed events, and a reference to each.
func (n *Service) failedEvents(x *control.Outlet) (list []api.FailedEvent, refs []control.EventRef, err error) {
	history, err := n.restores()
	if err != nil {
		return nil, nil, problem.NotThereYet.Errorf("%v", err)
	}
	list = []api.FailedEvent{}
	var indexes []uint64
	n.Control.View(func(c *control.Control) {
		eachFailed(c, x, func(e *control.Undelivered, state string) {
			refs, indexes = append(refs, e.EventRef), append(indexes, e.Index)
			list = append(list, api.FailedEvent{State: state, Verb: e.Verb, TaskID: e.Task, FleetID: e.Fleet,
				Tries: e.Tries, Since: timeOrZero(e.Millis), Next: timeOrZero(e.NextMillis), Error: e.Why})
		})
	})
	suffix := configOf(x).IDSuffix
	for i, ref := range refs { // outside View, because this reads the shards
		list[i].ID = n.formatEventID(history, ref.Shard, ref.Seq, indexes[i]) + suffix
	}
	return list, refs, nil
}

func timeOrZero(millis int64) (t time.Time) {
	if millis != 0 {
		t = spec.TimeOf(millis)
	}
	return t
}

// FailedEvents lists the events that a webhook's receiver has not accepted.
func (n *Service) FailedEvents(ctx context.Context, name string) (out api.FailedEventList, err error) {
	x, err := n.visibleWebhook(ctx, name)
	if err == nil {
		out.Events, _, err = n.failedEvents(x)
	}
	return out, err
}

// Redeliver makes failed events due at once, and enables a disabled webhook.
func (n *Service) Redeliver(ctx context.Context, in api.EventSelection) (api.EventCount, error) {
	return n.changeFailed(ctx, in, false)
}

// Discard deletes dead letters.
func (n *Service) Discard(ctx context.Context, in api.EventSelection) (api.EventCount, error) {
	return n.changeFailed(ctx, in, true)
}

func (n *Service) changeFailed(ctx context.Context, in api.EventSelection, discard bool) (none api.EventCount, err error) {
	name := in.Name
	x, err := n.managedWebhook(ctx, name)
	if err != nil {
		return none, err
	}
	if in.All == (len(in.IDs) > 0) {
		return none, problem.InvalidWebhook.Errorf("give either event_ids or all")
	}
	if err := n.RequireFormat(ctx, ledger.Format3, "dead letters"); err != nil {
		return none, err
	}
	list, refs, err := n.failedEvents(x)
	if err != nil {
		return none, err
	}
	c := &control.OutletRedeliver{Name: x.Name, Fleet: x.Fleet, Discard: discard, By: api.CallerOf(ctx).Name}
	missing := map[string]bool{}
	for _, id := range in.IDs {
		missing[id] = true
	}
	for i, e := range list {
		if (in.All || missing[e.ID]) && (!discard || e.State == api.EventDead) {
			c.Events = append(c.Events, refs[i])
			delete(missing, e.ID)
		}
	}
	if i := slices.IndexFunc(in.IDs, func(id string) bool { return missing[id] }); i >= 0 {
		noun := "failed event"
		if discard {
			noun = "dead letter"
		}
		return none, problem.NoFailedEvent.Errorf("webhook %s has no %s %.80q", name, noun, in.IDs[i])
	}
	return api.EventCount{Events: len(c.Events)}, n.change(ctx, "webhook "+name, c)
}

// enable resumes delivery to a disabled webhook, and makes its retries due. Its dead letters stay.
func (n *Service) enable(ctx context.Context, x *control.Outlet) error {
	c := &control.OutletRedeliver{Name: x.Name, Fleet: x.Fleet, By: x.By}
	n.Control.View(func(state *control.Control) {
		eachFailed(state, x, func(e *control.Undelivered, _ string) {
			if !e.Dead {
				c.Events = append(c.Events, e.EventRef)
			}
		})
	})
	return n.change(ctx, x.Name, c)
}
