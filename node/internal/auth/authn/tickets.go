package authn

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// createTicket returns a ticket for a task that exists. The HTTP server adds its URL.
func createTicket(table *ops.Table, ctx context.Context, in ops.ByID[api.TicketRequest]) (api.Ticket, error) {
	n, err := ops.Service[*Service](table)
	if err != nil {
		return api.Ticket{}, err
	}
	t, err := n.newTicket(ctx, in.ID, in.Body)
	if err != nil {
		return api.Ticket{}, err
	}
	tenants, err := ops.Service[*ops.Tenants](table)
	if err == nil {
		_, err = tenants.FleetOfTask(ctx, in.ID)
	}
	if err != nil {
		return api.Ticket{}, err
	}
	return api.Ticket{Ticket: t.seal(n.CursorKey), ExpiresAt: spec.TimeOf(t.endMillis), Scope: t.scope}, nil
}

// newTicket returns a ticket that ends no later than the caller's token.
func (n *Service) newTicket(ctx context.Context, id string, r api.TicketRequest) (t ticket, err error) {
	ttl := cmp.Or(r.TTLSeconds, api.DefaultTicketTTL.Seconds())
	if !(ttl >= 1 && ttl <= api.MaxTicketTTL.Seconds()) {
		return t, problem.BadParameter.Errorf("ttl_seconds %g is not between 1 and %g", ttl, api.MaxTicketTTL.Seconds()).
			WithHint("choose a lifetime in that range, and create another ticket when it ends")
	}
	if t.origin, err = parseOrigin(r.Origin); err != nil {
		return t, err
	}
	if t.task, err = n.TaskID(id); err != nil {
		return t, err
	}
	if err := n.checkScope(ctx, r.Scope); err != nil {
		return t, err
	}
	t.scope = r.Scope
	t.endMillis = n.LedgerMillis() + int64(ttl*1000)
	if c := api.CallerOf(ctx); c.Token != "" {
		own := n.tokenWhere(func(x *token) bool { return x.caller.Token == c.Token })
		if own == nil {
			return t, problem.TokenRefused("the token was revoked")
		}
		t.issuer, t.endMillis = own.issuer, min(t.endMillis, cmp.Or(own.EndMillis, t.endMillis))
	}
	return t, nil
}

// checkScope returns an error unless every node can serve a ticket with this scope.
func (n *Service) checkScope(ctx context.Context, scope string) error {
	switch scope {
	case "":
		return nil
	case api.TicketScopeProgress:
		return n.RequireFormat(ctx, ledger.Format9, "a progress ticket")
	}
	return UnknownScope(scope)
}

type ticketScopeKey struct{}

// TicketScope returns the scope of the ticket that admitted a request. It is empty if there is no ticket or no scope.
func TicketScope(ctx context.Context) string {
	scope, _ := ctx.Value(ticketScopeKey{}).(string)
	return scope
}

func (n *Service) tokenWhere(match func(*token) bool) *token {
	for _, t := range *n.tokens.Load() {
		if match(t) {
			return t
		}
	}
	return nil
}

// Pass is the access that a ticket gives to one request.
type Pass struct {
	// Origin is the web origin that may read the response, or empty. It is also set for an expired or revoked
	// ticket, so that the page can read the error.
	Origin string
	// Ctx names the caller and the [TicketScope], and is canceled when the ticket expires or its issuer's token is revoked.
	Ctx   context.Context
	Leave func() // call it when the request is done
}

// Redeem admits a request that reads the stream or a file of the given task.
func (n *Service) Redeem(r *http.Request, text, task, operation string) (p Pass, err error) {
	who := api.Caller{Name: ops.HostOf(r.RemoteAddr)}
	defer func() {
		if err != nil {
			n.denials.Denied(who, operation, err)
		}
	}()
	t, ok := openTicket(n.CursorKey, text)
	if !ok {
		return p, problem.TicketRefused.Errorf("the ticket is truncated, altered or from another cluster")
	}
	p.Origin = t.origin
	expired := problem.TicketRefused.Errorf("the ticket has expired")
	left := time.Duration(t.endMillis-n.LedgerMillis()) * time.Millisecond
	switch id, err := ledger.ParseTaskID(task); {
	case err != nil || id != t.task:
		return p, problem.TicketRefused.Errorf("the ticket is for another task")
	case left <= 0:
		return p, expired
	case r.Header.Get("Origin") != "" && r.Header.Get("Origin") != t.origin:
		return p, problem.CrossOrigin.Errorf("the ticket was not created for origin %.80q", r.Header.Get("Origin")).WithHint("name the page's origin when you create the ticket")
	case t.scope != "" && operation != "task_stream":
		return p, problem.TicketRefused.Errorf("a progress ticket reads only the task's stream").
			WithHint("read the file with a token, and serve it from your own route")
	}
	valid, caller := n.Ctx, api.Caller{Name: "ticket", Known: api.KnownToken}
	if t.issuer != (issuer{}) {
		own, err := n.tokenOfIssuer(r.Context(), t.issuer)
		if err != nil {
			return p, err
		}
		valid, caller = own.ctx, own.caller
	}
	caller.Roles = []string{api.RoleViewer}
	ctx, cancel := context.WithCancelCause(api.WithCaller(ops.WithDenials(r.Context(), n.denials), caller))
	timer := time.AfterFunc(left, func() { cancel(expired) })
	stop := context.AfterFunc(valid, func() { cancel(context.Cause(valid)) })
	p.Ctx = context.WithValue(ctx, ticketScopeKey{}, t.scope)
	p.Leave = func() { timer.Stop(); stop(); cancel(nil) }
	return p, nil
}

// tokenOfIssuer returns the token that created a ticket, perhaps just now at another node.
func (n *Service) tokenOfIssuer(ctx context.Context, is issuer) (t *token, err error) {
	err = n.CheckControl(ctx, func() error {
		if t = n.tokenWhere(func(x *token) bool { return x.issuer == is }); t == nil {
			return problem.TicketRefused.Errorf("the token that created the ticket was revoked")
		}
		return nil
	})
	return t, err
}
