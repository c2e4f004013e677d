package ops

import (
	"context"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

type handoffQuery struct {
	TaskID  string `query:"task_id"`
	AgentID string `query:"agent_id"`
	FleetID string `query:"fleet_id"`
	Key     string `query:"key"`
	State   string `query:"state"`
	Limit   int    `query:"limit"`
}

type inboxWait struct {
	ID   string        `path:"id"`
	Seen string        `query:"seen"`
	Wait time.Duration `query:"wait"`
}

func (w *inboxWait) lasts() bool { return w.Wait > 0 }

// handoffTable returns the handoff and inbox operations.
func handoffTable(b Backend) []Operation {
	return []Operation{
		row("POST", "/v1/handoff", "offer_handoff", "Offer a held task, with context, to another agent or a person. The sender keeps the task until the offer is accepted.",
			Work, func(ctx context.Context, in struct{ Body api.Offer }) (api.Handoff, error) {
				return b.Offer(ctx, in.Body)
			}),
		row("GET", "/v1/handoff", "list_handoffs", "List the handoffs of unfinished tasks or, with task_id, all stored handoffs of one task.", Look,
			func(ctx context.Context, q handoffQuery) (api.HandoffList, error) {
				return b.Handoffs(ctx, api.HandoffFilter(q))
			}).fleetScoped(),
		row("GET", "/v1/handoff/{id}", "get_handoff", "Get a handoff, waiting up to ?wait= for the receiver to respond.", Look, func(ctx context.Context, in taskWait) (api.Handoff, error) {
			return b.Handoff(ctx, in.ID, in.Wait)
		}).fleetScoped(),
		row("POST", "/v1/handoff/{id}/accept", "accept_handoff", "Accept a handoff, or queue it for later.", Work, func(ctx context.Context, in ofTask[api.HandoffReply]) (api.HandoffTaken, error) {
			return b.AcceptHandoff(ctx, in.ID, in.Body)
		}),
		row("POST", "/v1/handoff/{id}/refuse", "refuse_handoff", "Refuse a handoff. The sender keeps the task.", Work, func(ctx context.Context, in ofTask[api.HandoffReply]) (api.Handoff, error) {
			return b.RefuseHandoff(ctx, in.ID, in.Body)
		}),
		row("POST", "/v1/handoff/{id}/withdraw", "withdraw_handoff", "Withdraw a handoff as its sender.", Work, func(ctx context.Context, in ofTask[api.HandoffReply]) (api.Handoff, error) {
			return b.WithdrawHandoff(ctx, in.ID, in.Body)
		}),
		row("GET", "/v1/agents/{id}/inbox", "inbox", "Get the inbox of an agent or person. To wait for a change, set ?wait= and pass the previous response's seen value as ?seen=.",
			Look, func(ctx context.Context, in inboxWait) (api.Inbox, error) {
				return b.Inbox(ctx, in.ID, in.Seen, in.Wait)
			}).fleetScoped(),
	}
}

// asResponder calls ask if the caller may respond as the agent or person in r. An authenticated caller
// cannot respond as another person.
func asResponder[R any](ctx context.Context, r *api.HandoffReply, ask func() (R, error)) (R, error) {
	var none R
	c := api.CallerOf(ctx)
	if r.Person != "" && c.Proven() && c.Name != r.Person {
		return none, problem.AgentNotYours(c.Name, r.Person, []string{c.Name})
	}
	if r.AgentID == "" {
		return ask()
	}
	return asAgent(ctx, r.AgentID, ask)
}

func (g *guard) Offer(ctx context.Context, o api.Offer) (api.Handoff, error) {
	return asAgent(ctx, o.AgentID, func() (api.Handoff, error) { return g.Backend.Offer(ctx, o) })
}

func (g *guard) AcceptHandoff(ctx context.Context, id string, r api.HandoffReply) (api.HandoffTaken, error) {
	return asResponder(ctx, &r, func() (api.HandoffTaken, error) { return g.Backend.AcceptHandoff(ctx, id, r) })
}

func (g *guard) RefuseHandoff(ctx context.Context, id string, r api.HandoffReply) (api.Handoff, error) {
	return asResponder(ctx, &r, func() (api.Handoff, error) { return g.Backend.RefuseHandoff(ctx, id, r) })
}

func (g *guard) WithdrawHandoff(ctx context.Context, id string, r api.HandoffReply) (api.Handoff, error) {
	return asResponder(ctx, &r, func() (api.Handoff, error) { return g.Backend.WithdrawHandoff(ctx, id, r) })
}

func (g *guard) Handoff(ctx context.Context, id string, wait time.Duration) (api.Handoff, error) {
	if mine := api.CallerOf(ctx).Fleet; mine != "" {
		h, err := g.Backend.Handoff(ctx, id, 0) // check before waiting, as Task does
		if err == nil && h.FleetID != mine {
			err = problem.NoHandoff(id)
		}
		if err != nil || wait == 0 {
			return h, err
		}
	}
	return g.Backend.Handoff(ctx, id, wait)
}

func (g *guard) Handoffs(ctx context.Context, f api.HandoffFilter) (api.HandoffList, error) {
	if err := scopeFleet(ctx, &f.FleetID); err != nil {
		return api.HandoffList{}, err
	}
	return g.Backend.Handoffs(ctx, f)
}

// Inbox requires that the caller is the inbox's owner or may act as that agent.
func (g *guard) Inbox(ctx context.Context, who, seen string, wait time.Duration) (api.Inbox, error) {
	if c := api.CallerOf(ctx); c.Proven() && c.Name == who {
		return g.Backend.Inbox(ctx, who, seen, wait)
	}
	return asAgent(ctx, who, func() (api.Inbox, error) { return g.Backend.Inbox(ctx, who, seen, wait) })
}
