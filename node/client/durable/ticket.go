package durable

import (
	"context"
	"errors"

	"github.com/quorate/quorate/node/api"
)

// Ticket creates an expiring URL with which a browser follows the task without a token. The request's scope must be
// [api.TicketScopeProgress]: the bearer reads the text of [Stream], the values of [Publish] and the final state.
func (h *Handle[Out]) Ticket(ctx context.Context, r api.TicketRequest) (api.Ticket, error) {
	if r.Scope == "" {
		return api.Ticket{}, errors.New("durable: the ticket's scope is empty; use api.TicketScopeProgress, or Client.Ticket for a ticket that reads every step")
	}
	return request(ctx, h, func(id string) (api.Ticket, error) {
		return h.app.clientFor(ctx).Ticket(h.app.traced(ctx), id, r)
	})
}
