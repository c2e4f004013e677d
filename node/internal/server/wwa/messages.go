package wwa

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/collab/message"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/handoff"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

func (f *adapter) messages() []ops.Operation {
	return []ops.Operation{
		path("POST", "/messages", ops.Submit, func(ctx context.Context, _ *ops.Request, in api.Envelope) (any, error) {
			sent, err := message.SendOp.Call(ctx, f.table, in)
			return created(sent), err
		}),
		path("GET", "/messages", ops.View, func(ctx context.Context, r *ops.Request, _ none) (any, error) {
			q := api.MessageFilter{Recipient: r.Query.Get("recipient")}
			q.Limit, _ = strconv.Atoi(r.Query.Get("limit")) // a missing or invalid limit selects the default
			if since := r.Query.Get("since"); since != "" {
				var err error
				if q.Since, err = time.Parse(time.RFC3339, since); err != nil {
					return nil, problem.BadParameter.Errorf("since is not an RFC 3339 time")
				}
			}
			list, err := message.ListOp.Call(ctx, f.table, q)
			if err != nil {
				return nil, err
			}
			return f.withOffers(ctx, list.Messages, q)
		}),
	}
}

// withOffers adds the recipient's open handoff offers to its messages, oldest first.
func (f *adapter) withOffers(ctx context.Context, list []api.Envelope, q api.MessageFilter) ([]api.Envelope, error) {
	offers, err := handoff.OffersOp.Call(ctx, f.table, q.Recipient)
	if err != nil && problem.From(err).Retry == api.RetryNo { // an unavailable shard only delays its offers
		return nil, err
	}
	for i := range offers {
		h := &offers[i]
		if !h.OfferedAt.After(q.Since) {
			continue
		}
		request, err := f.requestOf(ctx, h)
		if err != nil {
			return nil, err
		}
		list = append(list, api.Envelope{Version: "1.0", MessageID: h.HandoffID, TaskID: h.TaskID, FleetID: h.FleetID, Timestamp: &h.OfferedAt,
			Sender: api.Correspondent{AgentID: h.From}, Recipient: api.Correspondent{AgentID: h.To, Channel: "handoff"},
			Message: api.MessageBody{Type: "request", Intent: "handoff", Payload: encoded(request)}})
	}
	slices.SortStableFunc(list, func(a, b api.Envelope) int { return a.Timestamp.Compare(*b.Timestamp) })
	return list[:min(len(list), cmp.Or(q.Limit, api.DefaultPage))], nil
}

// requestOf returns an offer as the request that its sender made.
func (f *adapter) requestOf(ctx context.Context, h *api.Handoff) (handoffRequest, error) {
	request := handoffRequest{HandoffID: h.HandoffID, TaskID: h.TaskID, Sender: party{h.From}}
	if h.Context != nil {
		request.Context = *h.Context
		request.Checklist = h.Context.Checklist
	}
	if !handoff.External(h.Capability) {
		return request, nil
	}
	task, err := tasks.GetOp.Unchecked(ctx, f.table, ops.Wait{ID: h.TaskID})
	request.HandoffID = h.Key
	request.TaskID = task.IdempotencyKey
	return request, err
}
