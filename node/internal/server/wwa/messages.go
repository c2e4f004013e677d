package wwa

import (
	"context"
	"strconv"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/collab/message"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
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
			return append([]api.Envelope{}, list.Messages...), err
		}),
	}
}
