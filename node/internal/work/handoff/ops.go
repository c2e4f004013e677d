package handoff

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
)

// Ops holds the API operations of this package.
var Ops = &ops.Group{Tag: "Handoffs"}

// InboxInput requests the inbox of an agent or person. The request waits until the inbox differs from Seen.
type InboxInput struct {
	ID   string        `path:"id"`
	Seen string        `query:"seen"`
	Wait time.Duration `query:"wait"`
}

var asResponder = ops.Checked(checkResponder)

// Operations on handoffs and inboxes.
var (
	OfferOp = ops.Declare(Ops, "offer_handoff", "POST /v1/handoff", "Offer a held task, with context, to another agent or a person. The sender keeps the task until the offer is accepted.",
		ops.Work, ops.OfLeasedTask("TaskID").As("AgentID"), (*Handoffs).Offer)
	ListOp = ops.Declare(Ops, "list_handoffs", "GET /v1/handoff", "List the handoffs of unfinished tasks or, with task_id, all stored handoffs of one task.",
		ops.View, ops.InFleet("FleetID"), (*Handoffs).Handoffs)
	GetOp = ops.Declare(Ops, "get_handoff", "GET /v1/handoff/{id}", "Get a handoff, waiting up to ?wait= for the receiver to respond.",
		ops.View, ops.Of("ID", handoffVisible), ops.WithWait((*Handoffs).Handoff))
	AcceptOp = ops.Declare(Ops, "accept_handoff", "POST /v1/handoff/{id}/accept", "Accept a handoff, or queue it for later.",
		ops.Work, asResponder, ops.WithID((*Handoffs).Accept))
	RefuseOp = ops.Declare(Ops, "refuse_handoff", "POST /v1/handoff/{id}/refuse", "Refuse a handoff. The sender keeps the task.",
		ops.Work, asResponder, ops.WithID((*Handoffs).Refuse))
	_ = ops.Declare(Ops, "withdraw_handoff", "POST /v1/handoff/{id}/withdraw", "Withdraw a handoff as its sender.",
		ops.Work, asResponder, ops.WithID((*Handoffs).Withdraw))
	InboxOp = ops.Declare(Ops, "inbox", "GET /v1/agents/{id}/inbox", "Get the inbox of an agent or person. To wait for a change, set ?wait= and pass the previous response's seen value as ?seen=.",
		ops.View, ops.Of("ID", ops.OwnsInbox), func(n *Handoffs, ctx context.Context, in InboxInput) (api.Inbox, error) {
			box, err := n.Inbox(ctx, in.ID, in.Seen, in.Wait)
			if caller := api.CallerOf(ctx); caller.Confined() { // a name may have offers from several fleets
				box.Messages = slices.DeleteFunc(box.Messages, func(m api.Message) bool { return m.Handoff != nil && !n.sees(&caller, m.Handoff) })
			}
			return box, err
		})
)

// checkResponder returns an error unless the caller may act as the agent or person named in the reply.
func checkResponder(ctx context.Context, t *ops.Table, in *ops.ByID[api.HandoffReply]) error {
	if err := cmp.Or(handoffVisible(ctx, t, in.ID), ops.CheckPerson(ctx, in.Body.Person)); err != nil || in.Body.AgentID == "" {
		return err
	}
	return ops.CheckActAs(ctx, t, in.Body.AgentID)
}

func handoffVisible(ctx context.Context, t *ops.Table, id string) error {
	return ops.Visible(ctx, t, id, problem.NoHandoff, func(n *Handoffs) (string, error) {
		h, err := n.Handoff(ctx, id, 0)
		if caller := api.CallerOf(ctx); err == nil && n.sees(&caller, &h) {
			return cmp.Or(caller.Fleet, h.FleetID), nil
		}
		return h.FleetID, err
	})
}

// sees reports whether a caller may see a handoff: it is in the caller's fleet, or the caller's fleet is
// a pool of the task's fleet and has the sending or the receiving agent.
func (n *Handoffs) sees(c *api.Caller, h *api.Handoff) bool {
	return c.Sees(h.FleetID) || c.Fleet != "" && n.eligibility.Serves(c.Fleet, h.FleetID) &&
		(n.fleets.PoolOf(h.From) == c.Fleet || !h.Person && n.fleets.PoolOf(h.To) == c.Fleet)
}
