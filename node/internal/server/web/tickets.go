package web

import (
	"encoding/json"
	"net/http"
	"net/url"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/auth/authn"
	"github.com/quorate/quorate/node/internal/cluster/forwarded"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
)

// ticketParameter is the query parameter that replaces a token. The node never logs a query.
const ticketParameter = "ticket"

// takesTicket reports whether a ticket admits a request for o.
func (o *operation) takesTicket() bool { return o.Name == "task_stream" || o.Name == "get_file" }

// hasTicket reports whether r is a read or a preflight request with a ticket.
func hasTicket(r *http.Request) bool {
	reads := r.Method == http.MethodGet || r.Method == http.MethodHead || r.Method == http.MethodOptions
	return reads && r.URL.RawQuery != "" && r.URL.Query().Has(ticketParameter)
}

// withTicket calls the handler admitted for a request with a valid ticket, and the handler other for one without a ticket.
func (s *server) withTicket(o operation, admitted, other http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !hasTicket(r) {
			other.ServeHTTP(w, r)
			return
		}
		var pass authn.Pass
		tokens, err := ops.Service[*authn.Service](s.table)
		if err == nil {
			pass, err = tokens.Redeem(r, r.URL.Query().Get(ticketParameter), r.PathValue("id"), o.Name)
		}
		w.Header().Set("Referrer-Policy", "no-referrer")
		w.Header().Del(api.NodesHeader)
		if pass.Origin != "" {
			w.Header().Set("Access-Control-Allow-Origin", pass.Origin)
			w.Header().Set("Access-Control-Expose-Headers", "Accept-Ranges, Content-Disposition, Content-Range, ETag")
		}
		if err != nil {
			if !askToReconnect(w, r, err) {
				s.fail(w, err)
			}
			return
		}
		defer pass.Leave()
		admitted.ServeHTTP(w, r.WithContext(pass.Ctx))
		s.failIfInterrupted(pass.Ctx, w)
	})
}

// preflight answers the CORS preflight request that some browsers send before Last-Event-ID or Range.
func (s *server) preflight(o operation) http.HandlerFunc {
	return s.withTicket(o, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Access-Control-Allow-Methods", "GET, HEAD")
		w.Header().Set("Access-Control-Allow-Headers", "Cache-Control, If-Match, If-None-Match, If-Range, Last-Event-ID, Range")
		w.Header().Set("Access-Control-Max-Age", "600")
		w.WriteHeader(http.StatusNoContent)
	}), http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		s.fail(w, problem.CrossOrigin.Errorf("a cross-origin request needs a ticket").WithHint("create one with POST /v1/tasks/{id}/tickets"))
	})).ServeHTTP
}

// readTicketRequest rejects a scope that is empty or null, which would otherwise yield the widest ticket.
func readTicketRequest(r *http.Request) (api.TicketRequest, error) {
	in, err := strict[struct {
		api.TicketRequest
		Stated json.RawMessage `json:"scope"`
	}](r)
	if err != nil || in.Stated == nil {
		return in.TicketRequest, err
	}
	if json.Unmarshal(in.Stated, &in.Scope) != nil || in.Scope == "" {
		return in.TicketRequest, authn.UnknownScope(strings.Trim(string(in.Stated), `"`))
	}
	return in.TicketRequest, nil
}

func (s *server) createTicket(w http.ResponseWriter, r *http.Request) error {
	in, err := readTicketRequest(r)
	if err != nil {
		return err
	}
	id := r.PathValue("id")
	t, err := authn.TicketOp.Call(r.Context(), s.table, ops.ID(id, in))
	t.URL = forwarded.BaseURL(r) + "/v1/tasks/" + url.PathEscape(id) + "/stream?" + ticketParameter + "=" + t.Ticket
	w.Header()["Cache-Control"] = noStore
	return answer(s, w, t, err)
}
